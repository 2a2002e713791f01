// SPDX-License-Identifier: MPL-2.0

package main

import (
	"encoding/json"
	"fmt"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// A place is an operator, and the mutator of gremlins that changes it.
type place struct {
	File, Type   string
	Line, Column int
}

// changes has what the default mutators do. INVERT_NEGATIVES is not here: each of its
// mutants is also one of ARITHMETIC_BASE.
var changes = map[string]map[token.Token]token.Token{
	"ARITHMETIC_BASE":       {token.ADD: token.SUB, token.SUB: token.ADD, token.MUL: token.QUO, token.QUO: token.MUL, token.REM: token.MUL},
	"CONDITIONALS_BOUNDARY": {token.LSS: token.LEQ, token.LEQ: token.LSS, token.GTR: token.GEQ, token.GEQ: token.GTR},
	"CONDITIONALS_NEGATION": {token.EQL: token.NEQ, token.NEQ: token.EQL, token.LSS: token.GEQ, token.GEQ: token.LSS, token.GTR: token.LEQ, token.LEQ: token.GTR},
	"INCREMENT_DECREMENT":   {token.INC: token.DEC, token.DEC: token.INC},
}

// gremlins is the path of that program.
type gremlins string

// choose asks for the places in these files. Even in a dry run, gremlins tests the module and
// copies it for each of its workers. So it gets a module of its own, with the files in a
// folder that it reads and the go command ignores.
func (g gremlins) choose(scratch string, files map[string][]byte) ([]place, error) {
	dir := filepath.Join(scratch, "gremlins")
	module := map[string][]byte{"go.mod": []byte("module empty\n"), "empty.go": []byte("package empty\n")}
	for name, text := range files {
		module["_/"+name] = text
	}
	if err := writeFiles(dir, module); err != nil {
		return nil, err
	}
	output := filepath.Join(scratch, "gremlins.json")
	command := exec.Command(string(g), "unleash", "--dry-run", "--output", output)
	command.Dir = dir
	if text, err := command.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("gremlins: %w\n%s", err, text)
	}
	var found struct {
		Files []struct {
			Name      string `json:"file_name"`
			Mutations []place
		}
	}
	data, err := os.ReadFile(output)
	if err == nil {
		err = json.Unmarshal(data, &found)
	}
	var places []place
	for _, file := range found.Files {
		for _, p := range file.Mutations {
			if p.File = strings.TrimPrefix(file.Name, "_/"); p.Type != "INVERT_NEGATIVES" {
				places = append(places, p)
			}
		}
	}
	return places, err
}

func writeFiles(dir string, files map[string][]byte) error {
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(path, text, 0o600); err != nil {
			return err
		}
	}
	return nil
}
