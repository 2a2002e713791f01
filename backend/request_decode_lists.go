// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/vault/sdk/framework"
)

// decodeList accepts a JSON list of texts, or one text with commas, which is what the CLI
// sends. It keeps the order, and removes white space around the items.
func decodeList(v any) (any, error) {
	list := []string{}
	switch l := v.(type) {
	case string:
		if strings.TrimSpace(l) == "" {
			return list, nil
		}
		list = strings.Split(l, ",")
	case []string:
		list = append(list, l...)
	case []any:
		for _, item := range l {
			s, ok := item.(string)
			if !ok {
				return nil, fmt.Errorf("a list of strings, got a list that holds %s", kindName(item))
			}
			list = append(list, s)
		}
	default:
		return nil, fmt.Errorf("a list of strings, got %s", kindName(v))
	}
	if len(list) > maxItems {
		return nil, fmt.Errorf("a list of at most %d texts, got %d", maxItems, len(list))
	}
	for i, item := range list {
		if list[i] = strings.TrimSpace(item); list[i] == "" || len(item) > maxText {
			return nil, fmt.Errorf("a list of strings of 1 to %d bytes", maxText)
		}
	}
	return list, nil
}

// pastedLists are the lists that people paste or read from a file, with an item on each line.
// The value says whether lines are also divided at commas: a name has none, but an API key that
// was imported may.
var pastedLists = map[string]bool{fieldKeys: true, fieldSHA256: true, fieldTokens: false}

// decodePasted is decodeValue for one of pastedLists.
func decodePasted(name string) func(framework.FieldType, any) (any, error) {
	return func(_ framework.FieldType, v any) (any, error) {
		text, ok := v.(string)
		if !ok {
			return decodeList(v)
		}
		if name != fieldTokens && strings.Contains(text, "\x00") { // a report of tokens is answered alike, whatever it has
			return nil, errors.New("text in UTF-8, got UTF-16 or binary data: save the file as UTF-8")
		}
		lines := linesOf([]string{text})
		if !pastedLists[name] {
			return decodeList(lines)
		}
		return decodeList(strings.Join(lines, ","))
	}
}

// linesOf returns the lines of some texts, without empty ones, and without the byte-order mark
// that Windows puts at the beginning of a file.
func linesOf(texts []string) []string {
	lines := []string{}
	for _, text := range texts {
		for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
			if line = strings.TrimSpace(line); line != "" {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

func decodeInts(v any) (any, error) {
	var items []any
	switch l := v.(type) {
	case []any:
		items = l
	case []int:
		return l, nil
	case string:
		if strings.TrimSpace(l) != "" {
			for _, item := range strings.Split(l, ",") {
				items = append(items, item)
			}
		}
	default:
		items = []any{v}
	}
	numbers := []int{}
	for _, item := range items {
		n, err := parseInt(item)
		if err != nil || len(numbers) >= maxItems {
			return nil, fmt.Errorf("a list of whole numbers, got %s", kindName(v))
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

const pairsRule = "a map of strings, or name=value pairs"

// decodePairs accepts a JSON map of texts, or what the CLI sends: one text for one argument, a
// list of texts for several. Each text of a list is one pair.
func decodePairs(v any) (any, error) {
	switch m := v.(type) {
	case map[string]string:
		return m, nil
	case map[string]any:
		return textsOf(m)
	case string:
		text := strings.TrimSpace(m)
		if text == "" {
			return map[string]string{}, nil
		}
		if object := (map[string]any)(nil); text[0] == '{' && json.Unmarshal([]byte(text), &object) == nil {
			return textsOf(object)
		}
		return pairsOf(splitPairs(text))
	case []string: // a parameter that a query repeats
		return pairsOf(m)
	case []any:
		items := make([]string, 0, len(m))
		for _, item := range m {
			s, ok := item.(string)
			if !ok {
				return nil, fmt.Errorf("%s, got a list that holds %s", pairsRule, kindName(item))
			}
			items = append(items, s)
		}
		return pairsOf(items)
	}
	return nil, fmt.Errorf("%s, got %s", pairsRule, kindName(v))
}

func textsOf(m map[string]any) (map[string]string, error) {
	texts := make(map[string]string, len(m))
	for name, item := range m {
		s, ok := item.(string)
		if !ok {
			return nil, fmt.Errorf("a map of strings, got a map that holds %s", kindName(item))
		}
		texts[name] = s
	}
	return texts, nil
}

// splitPairs divides one argument into its pairs. It does so only if each part between commas
// has exactly one "=". Otherwise the commas belong to the value of a single pair, as in
// company=Example Co., Ltd.
func splitPairs(text string) []string {
	parts := strings.Split(text, ",")
	for i, part := range parts {
		if strings.Count(part, "=") != 1 {
			return []string{text}
		}
		parts[i] = strings.TrimSpace(part)
	}
	return parts
}

// keptWhole reports whether v is a text that splitPairs keeps as a single pair although each part
// between its commas looks like a pair, as in team=x,hash=ab==. Version 0.1.0 divided such a text.
func keptWhole(v any) bool {
	text, ok := v.(string)
	if !ok || !strings.Contains(text, ",") || strings.HasPrefix(strings.TrimSpace(text), "{") || len(splitPairs(text)) > 1 {
		return false
	}
	for part := range strings.SplitSeq(text, ",") {
		if strings.IndexByte(strings.TrimSpace(part), '=') < 1 {
			return false
		}
	}
	return true
}

// wholeWarning is the warning about a field for which keptWhole is true.
func wholeWarning(name string) string {
	return fmt.Sprintf("%[1]s was stored as a single pair, with the commas in its value, because one of its parts has more than one \"=\". "+
		"If you mean several pairs, write an argument for each: %[1]s=a=1 %[1]s=b=2", name)
}

func pairsOf(items []string) (map[string]string, error) {
	pairs := make(map[string]string, len(items))
	for _, item := range items {
		name, value, ok := strings.Cut(item, "=")
		if _, twice := pairs[name]; twice {
			return nil, errors.New(pairsRule + `, got a name twice; a value with commas can be given as JSON, {"name":"value"}`)
		}
		if !ok || name == "" {
			return nil, errors.New(pairsRule + ", got a text that is none")
		}
		pairs[name] = value
	}
	return pairs, nil
}

func decodeItems(v any) (any, error) {
	items, ok := v.([]any)
	if !ok {
		return nil, fmt.Errorf("a list of maps, got %s", kindName(v))
	}
	if len(items) > maxItems {
		return nil, fmt.Errorf("a list of at most %d maps, got %d", maxItems, len(items))
	}
	return items, nil
}

// decodeTexts accepts a JSON list of texts, or a single text, which is what the CLI sends for a
// field that is given once. It refuses a single text with a comma, which could be one item or
// several.
func decodeTexts(v any) (any, error) {
	if s, ok := v.(string); ok {
		if strings.Contains(s, ",") {
			return nil, fmt.Errorf("a JSON list of strings, or repeated for each item, because an item can have commas")
		}
		if strings.TrimSpace(s) == "" {
			return []string{}, nil
		}
		v = []string{s}
	}
	return decodeList(v)
}
