// SPDX-License-Identifier: MPL-2.0

package main

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

//go:embed switches.go.txt
var switches string

// A mutant is one changed operator. Its exported fields are kept between runs.
type mutant struct {
	// Name has the file, the function and the line's text with the change in it. It survives
	// edits elsewhere.
	Name    string
	Verdict string
	By      string  `json:",omitempty"` // what has noticed it
	Seconds float64 `json:",omitempty"`

	place place
	id    int // of its switch; 0 is no mutant
}

func (m *mutant) folder() string { return filepath.Dir(m.place.File) }

// plant returns the mutants, and writes overlay.json into scratch: with it, the go command
// compiles all of them, each behind its switch.
func plant(ctx context.Context, o options, scratch string) ([]*mutant, error) {
	root, err := filepath.Abs(o.root)
	if err != nil {
		return nil, err
	}
	packages, files, err := load(ctx, root, o.packages)
	if err != nil {
		return nil, err
	}
	places, err := o.choose(scratch, files)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(places, func(a, b place) int {
		return cmp.Or(cmp.Compare(a.File, b.File), a.Line-b.Line, a.Column-b.Column, cmp.Compare(b.Type, a.Type))
	})
	var mutants []*mutant
	names, planted := map[string]int{}, map[string][]byte{}
	for _, p := range packages {
		added := strings.NewReplacer("PACKAGE", p.types.Name(), "COUNT", strconv.Itoa(len(places)+1)).Replace(switches)
		planted[filepath.Join(p.folder, "mutant_switches.go")] = []byte(added)
		for _, file := range p.files {
			name := p.fset.File(file.Pos()).Name()
			r := newRewriter(p, file, files[name])
			for i, at := range places {
				if at.File != name {
					continue
				}
				m := &mutant{place: at, id: i + 1, Verdict: untried}
				if compiles, err := r.add(m); err != nil {
					return nil, err
				} else if !compiles {
					continue
				}
				if names[m.Name]++; names[m.Name] > 1 {
					m.Name += fmt.Sprintf(" #%d", names[m.Name])
				}
				mutants = append(mutants, m)
			}
			planted[name] = r.result()
		}
	}
	replace := map[string]string{}
	for name := range planted {
		replace[filepath.Join(root, name)] = filepath.Join(scratch, name)
	}
	if planted["overlay.json"], err = json.Marshal(map[string]any{"Replace": replace}); err != nil {
		return nil, err
	}
	return mutants, writeFiles(scratch, planted)
}

// A source is a package with its types.
type source struct {
	folder string
	fset   *token.FileSet
	files  []*ast.File
	config types.Config
	types  *types.Package
	info   types.Info
}

// load returns the packages, and the text of those of their files that are built here.
func load(ctx context.Context, root string, folders []string) ([]*source, map[string][]byte, error) {
	var packages []*source
	files, exports, fset := map[string][]byte{}, map[string]string{}, token.NewFileSet()
	imports := importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, folder := range folders {
		data, err := goCommand(ctx, root, "list", "-deps", "-export", "-json=ImportPath,Export,GoFiles", "./"+folder)
		if err != nil {
			return nil, nil, err
		}
		var last struct {
			ImportPath, Export string
			GoFiles            []string
		}
		for list := json.NewDecoder(bytes.NewReader(data)); list.More(); exports[last.ImportPath] = last.Export {
			if err = list.Decode(&last); err != nil {
				return nil, nil, err
			}
		}
		p := &source{folder: folder, fset: fset, config: types.Config{Importer: imports}}
		for _, name := range last.GoFiles {
			name = filepath.Join(folder, name)
			if files[name], err = os.ReadFile(filepath.Join(root, name)); err != nil {
				return nil, nil, err
			}
			var file *ast.File
			if file, err = parser.ParseFile(fset, name, files[name], parser.SkipObjectResolution); err != nil {
				return nil, nil, err
			}
			p.files = append(p.files, file)
		}
		p.info.Types = map[ast.Expr]types.TypeAndValue{}
		if p.types, err = p.config.Check(last.ImportPath, fset, p.files, &p.info); err != nil {
			return nil, nil, err
		}
		packages = append(packages, p)
	}
	return packages, files, nil
}

func goCommand(ctx context.Context, dir string, args ...string) ([]byte, error) {
	command := exec.CommandContext(ctx, "go", args...)
	command.Dir, command.Stderr = dir, os.Stderr
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w", strings.Join(args, " "), err)
	}
	return out, nil
}
