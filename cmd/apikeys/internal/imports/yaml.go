// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"

	"go.yaml.in/yaml/v3"
)

// yamlStart matches the beginning of a list or an object in YAML.
var yamlStart = regexp.MustCompile(`^(---|- +[\w"'-]+:|-\s*\n|[\w"'-]+:( |\r?\n))`)

var errYAML = errors.New("the YAML cannot be read: look for a tab, or for a line that is not indented as its neighbours are")

// readYAML returns the text of a file in YAML, which is read as a whole.
func readYAML(text io.Reader) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(text, maxDocument+1))
	if err == nil && len(data) > maxDocument {
		err = fmt.Errorf("a file in YAML may have %d MB", maxDocument>>20)
	}
	return fence.ReplaceAll(data, nil), err
}

// fence matches the lines round a block of code in Markdown.
var fence = regexp.MustCompile("(?m)^```.*$")

// yamlRows reads the documents of a file as the same values in JSON are read.
func (f *File) yamlRows(text *bufio.Reader) rawRows {
	var converted bytes.Buffer
	data, err := readYAML(text)
	var documents []any
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); err == nil; {
		var node yaml.Node
		if failed := decoder.Decode(&node); errors.Is(failed, io.EOF) {
			break
		} else if failed != nil {
			err = errYAML // its own text may show a key
		} else if value := valueOf(node.Content[0]); value != nil {
			documents = append(documents, value)
		}
	}
	if err == nil && len(documents) == 1 {
		err = json.NewEncoder(&converted).Encode(documents[0])
	} else if err == nil {
		err = json.NewEncoder(&converted).Encode(documents)
	}
	if err != nil {
		return func(yield func(rawRow, error) bool) { yield(rawRow{}, err) }
	}
	return f.jsonRows(bufio.NewReader(&converted))
}

// valueOf returns a node with each scalar as the text that was written, because a key may look like a number.
// It follows only aliases of scalars: others can make a small file huge.
func valueOf(node *yaml.Node) any {
	switch {
	case node.Kind == yaml.AliasNode && node.Alias.Kind == yaml.ScalarNode:
		return valueOf(node.Alias)
	case node.Kind == yaml.ScalarNode && node.Tag != "!!null":
		return node.Value
	case node.Kind == yaml.SequenceNode:
		list := make([]any, len(node.Content))
		for i, entry := range node.Content {
			list[i] = valueOf(entry)
		}
		return list
	case node.Kind == yaml.MappingNode:
		object := map[string]any{}
		for i := 0; i+1 < len(node.Content); i += 2 {
			object[node.Content[i].Value] = valueOf(node.Content[i+1])
		}
		return object
	}
	return nil
}
