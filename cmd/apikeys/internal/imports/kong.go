// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"bufio"
	"cmp"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// isKong reports whether a file is a configuration of Kong, in YAML or in JSON, which is
// YAML too.
func isKong(start string) bool {
	if start[0] == '{' {
		return strings.Contains(start, `"keyauth_credentials"`) && !isJSONLines(start)
	}
	return kongLine.MatchString(start)
}

var kongLine = regexp.MustCompile(`(?m)^(_format_version|consumers|keyauth_credentials) *:`)

// kong has the parts of a declarative configuration that are about keys.
type kong struct {
	Consumers []kongConsumer `yaml:"consumers"`
	Keys      []kongKey      `yaml:"keyauth_credentials"`
}

type kongConsumer struct {
	ID       string    `yaml:"id"`
	Username string    `yaml:"username"`
	CustomID string    `yaml:"custom_id"`
	Keys     []kongKey `yaml:"keyauth_credentials"`
}

type kongKey struct {
	Key string `yaml:"key"`
	// TTL is the time at which the key ends or, in older exports, a number of seconds.
	TTL string `yaml:"ttl"`
	// Consumer is the owner of a key that is listed apart from the consumers: a name or an id, or
	// an object with one of them.
	Consumer any `yaml:"consumer"`
}

// owner returns the name or the id in Consumer.
func (k kongKey) owner() string {
	if object, ok := k.Consumer.(map[string]any); ok {
		for _, name := range []string{"username", "custom_id", "id"} {
			if text := textOf(object[name]); text != "" {
				return text
			}
		}
		return ""
	}
	return textOf(k.Consumer)
}

// join adds the keys that are listed apart from consumers to their consumers. If the
// consumer of a key is not in the file, join adds it.
func (c *kong) join() {
	at := map[string]int{}
	for i, consumer := range c.Consumers {
		for _, name := range []string{consumer.ID, consumer.CustomID, consumer.Username} {
			if name != "" {
				at[name] = i
			}
		}
	}
	for _, k := range c.Keys {
		owner := k.owner()
		i, known := at[owner]
		if !known {
			i = len(c.Consumers)
			c.Consumers = append(c.Consumers, kongConsumer{Username: owner})
			if owner != "" {
				at[owner] = i
			}
		}
		c.Consumers[i].Keys = append(c.Consumers[i].Keys, k)
	}
}

func (f *File) kongRows(text *bufio.Reader) rawRows {
	return func(yield func(rawRow, error) bool) {
		data, err := readYAML(text)
		if err != nil {
			yield(rawRow{}, err)
			return
		}
		var c kong
		if err := yaml.Unmarshal(data, &c); err != nil {
			yield(rawRow{}, errYAML)
			return
		}
		c.join()
		f.columns[FieldExpires] = "ttl"
		for i, consumer := range c.Consumers {
			if !yield(f.consumer(&consumer, i+1), nil) {
				return
			}
		}
	}
}

// consumer returns a consumer with its keys as a row.
func (f *File) consumer(c *kongConsumer, n int) rawRow {
	name := cmp.Or(c.Username, c.CustomID)
	if len(c.Keys) == 0 {
		return rawRow{line: n, cells: map[string]string{FieldName: name}, fault: "this consumer has no key"}
	}
	_, noEnd := f.o.Columns[FieldExpires]
	var keys []map[string]string
	for _, k := range c.Keys {
		cells := map[string]string{FieldName: name, FieldKey: k.Key}
		if !noEnd {
			cells[FieldExpires] = k.TTL
		}
		keys = append(keys, cells)
	}
	return f.joined(n, keys)
}
