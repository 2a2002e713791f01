// SPDX-License-Identifier: MPL-2.0

package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// calls names the function of switches.go.txt that takes the place of an operator.
var calls = map[token.Token]string{
	token.LSS: "mutantLss", token.LEQ: "mutantLeq", token.GTR: "mutantGtr", token.GEQ: "mutantGeq",
	token.ADD: "mutantAdd", token.SUB: "mutantSub", token.MUL: "mutantMul", token.QUO: "mutantQuo", token.REM: "mutantRem",
}

// A rewriter puts switches into one file. Each line keeps its number.
type rewriter struct {
	*source
	file      *ast.File
	text      string
	operators map[[2]int]operator // by line and column
	imported  map[string]bool
	edits     []edit
}

type operator struct {
	token *token.Token
	pos   token.Pos
	path  []ast.Node // from the file down to the operator's node
}

// An edit replaces cut bytes. Of those at one position, the one with the last end comes first.
type edit struct {
	pos, end token.Pos
	cut      int
	text     string
}

func newRewriter(p *source, file *ast.File, text []byte) *rewriter {
	r := &rewriter{source: p, file: file, text: string(text), operators: map[[2]int]operator{}, imported: map[string]bool{}}
	ast.PreorderStack(file, nil, func(node ast.Node, stack []ast.Node) bool {
		var op operator
		switch n := node.(type) {
		case *ast.BinaryExpr:
			op.token, op.pos = &n.Op, n.OpPos
		case *ast.UnaryExpr:
			op.token, op.pos = &n.Op, n.OpPos
		case *ast.IncDecStmt:
			op.token, op.pos = &n.Tok, n.TokPos
		default:
			return true
		}
		at := p.fset.Position(op.pos)
		op.path = append(slices.Clone(stack), node)
		r.operators[[2]int{at.Line, at.Column}] = op
		return true
	})
	return r
}

// add names the mutant and gives it a switch, unless the mistake would not compile.
func (r *rewriter) add(m *mutant) (compiles bool, err error) {
	op, ok := r.operators[[2]int{m.place.Line, m.place.Column}]
	if !ok || changes[m.place.Type][*op.token] == token.ILLEGAL {
		return false, fmt.Errorf("cannot make the mistake %v", m.place)
	}
	from, to, node := *op.token, changes[m.place.Type][*op.token], op.path[len(op.path)-1]
	function := "-"
	if f, ok := op.path[1].(*ast.FuncDecl); ok {
		if function = f.Name.Name; f.Recv != nil {
			function = strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + function
		}
	}
	line, width := strings.Split(r.text, "\n")[m.place.Line-1], len(from.String())
	line = fmt.Sprintf("%s %s: %s«%s to %s»%s", m.place.File, function, line[:m.place.Column-1], from, to, line[m.place.Column-1+width:])
	m.Name = strings.Join(strings.Fields(line), " ")

	if n, ok := node.(*ast.IncDecStmt); ok { // x += 1 and x += 0-1, also without a sign
		text := fmt.Sprintf(" %c= mutantAdd[%s](%d, 0, 1)", from.String()[0], r.typeOf(n.X), m.id)
		r.edits = append(r.edits, edit{pos: op.pos, cut: width, text: text})
		return true, nil
	}
	expr, _ := node.(ast.Expr)
	if basic, ok := r.info.TypeOf(expr).Underlying().(*types.Basic); ok && basic.Info()&types.IsString != 0 {
		return false, nil
	}
	_, unary := node.(*ast.UnaryExpr)
	switch {
	case r.isConstant(node):
		return r.addConstant(m, op, to), nil
	case m.place.Type == "CONDITIONALS_NEGATION":
		r.wrap(node, fmt.Sprintf("(mutantOn(%d) != (", m.id), "))")
	case unary:
		r.wrap(node, fmt.Sprintf("mutantAdd(%d, 0, ", m.id), ")")
	default:
		call := calls[from]
		if n, ok := node.(*ast.BinaryExpr); ok && strings.Contains(types.ExprString(n), "<<") {
			call += "[" + r.typeOf(n.X) + "]" // 1<<n takes its type from where it stands
		}
		r.wrap(node, fmt.Sprintf("%s(%d, ", call, m.id), ")")
		r.edits = append(r.edits, edit{pos: op.pos, cut: width, text: ","})
	}
	return true, nil
}

// addConstant switches the whole constant expression that the operator is in, since its parts
// may have no type.
func (r *rewriter) addConstant(m *mutant, op operator, to token.Token) (compiles bool) {
	top := len(op.path) - 1
	for r.isConstant(op.path[top-1]) {
		top--
	}
	whole, _ := op.path[top].(ast.Expr)
	from := *op.token
	*op.token = to
	wrong := types.ExprString(whole)
	_, err := r.config.Check(r.types.Path(), r.fset, r.files, nil)
	*op.token = from
	if err != nil {
		return false
	}
	declaration, _ := op.path[top-2].(*ast.GenDecl)
	if _, length := op.path[top-1].(*ast.ArrayType); length || declaration != nil && declaration.Tok == token.CONST {
		m.Verdict = constant
	} else {
		r.wrap(whole, fmt.Sprintf("mutantPick[%s](%d, %s, ", r.typeOf(whole), m.id, wrong), ")")
	}
	return true
}

func (r *rewriter) isConstant(node ast.Node) bool {
	expr, ok := node.(ast.Expr)
	return ok && r.info.Types[expr].Value != nil
}

// typeOf spells the type of an expression, and imports its package if that is needed.
func (r *rewriter) typeOf(expr ast.Expr) string {
	return types.TypeString(types.Default(r.info.TypeOf(expr)), func(p *types.Package) string {
		if p == r.types {
			return ""
		}
		if !r.imported[p.Path()] {
			r.imported[p.Path()] = true
			r.edits = append(r.edits, edit{pos: r.file.Name.End(), text: fmt.Sprintf("; import mutant_%s %q", p.Name(), p.Path())})
		}
		return "mutant_" + p.Name()
	})
}

func (r *rewriter) wrap(node ast.Node, before, after string) {
	r.edits = append(r.edits, edit{pos: node.Pos(), end: node.End(), text: before}, edit{pos: node.End(), end: r.file.FileEnd, text: after})
}

func (r *rewriter) result() []byte {
	slices.SortStableFunc(r.edits, func(a, b edit) int { return cmp.Or(cmp.Compare(a.pos, b.pos), cmp.Compare(b.end, a.end)) })
	var out []byte
	done := 0
	for _, e := range r.edits {
		at := int(e.pos - r.file.FileStart)
		out = append(append(out, r.text[done:at]...), e.text...)
		done = at + e.cut
	}
	return append(out, r.text[done:]...)
}
