// SPDX-License-Identifier: MPL-2.0

package console

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"
)

// List writes n items as JSON or YAML, as Data writes a slice. It writes them one by one,
// because the text of a long list is larger than the list. It does nothing and returns
// false if the format is for people.
func (c *Console) List(n int, item func(i int) any) (bool, error) {
	if n == 0 {
		return c.Data([]any{})
	}
	out := bufio.NewWriter(c.Out)
	switch c.Format {
	case JSON:
		before := "[\n  "
		for i := range n {
			var text bytes.Buffer
			encoder := json.NewEncoder(&text)
			encoder.SetIndent("  ", "  ")
			encoder.SetEscapeHTML(false)
			if err := encoder.Encode(item(i)); err != nil {
				return true, err
			}
			_, _ = out.WriteString(before) // Flush returns the error
			_, _ = out.Write(bytes.TrimSuffix(text.Bytes(), []byte("\n")))
			before = ",\n  "
		}
		_, _ = out.WriteString("\n]\n")
	case YAML:
		for i := range n { // lists of one item, written below each other, are one list
			if err := writeYAML(out, []any{item(i)}); err != nil {
				return true, err
			}
		}
	default:
		return false, nil
	}
	return true, out.Flush()
}

// writeYAML converts v to JSON first, so that both formats have the same names. It writes the lists in an
// object item by item, because a parsed list takes many times the memory of its text.
func writeYAML(out io.Writer, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(data, &fields) != nil || len(fields) == 0 {
		text, err := toYAML(data)
		if err == nil {
			_, err = out.Write(text)
		}
		return err
	}
	buffered := bufio.NewWriter(out)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		parts := []any{fields[name]}
		if items := []json.RawMessage(nil); json.Unmarshal(fields[name], &items) == nil && len(items) > 0 {
			parts = parts[:0]
			for i := range items {
				parts = append(parts, items[i:i+1])
			}
		}
		for i, part := range parts {
			field, _ := json.Marshal(map[string]any{name: part}) // it was JSON before
			text, err := toYAML(field)
			if err != nil {
				return err
			}
			if i > 0 {
				_, text, _ = bytes.Cut(text, []byte("\n")) // the name of the list
			}
			_, _ = buffered.Write(text) // Flush returns the error
		}
	}
	return buffered.Flush()
}

// toYAML converts JSON to YAML.
func toYAML(data []byte) ([]byte, error) {
	var plain any
	if err := yaml.Unmarshal(data, &plain); err != nil {
		return nil, err
	}
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(plain), encoder.Close())
	return text.Bytes(), err
}
