// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"regexp"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// ShownSource returns the name of a source as people should see it.
func ShownSource(name string) string { return response.ShownSource(name) }

// ShownSources returns ShownSource of each name.
func ShownSources(names []string) []string {
	shown := make([]string, len(names))
	for i, name := range names {
		shown[i] = ShownSource(name)
	}
	return shown
}

// naming finds the sources in a sentence of the engine: the words before them, and the list
// itself.
var naming = regexp.MustCompile(`(left behind at \S+: |not known to have moved: |not seen on a newer version yet: |said to be on it: |was tried last at \S+ from |\(source )([^;)]+)`)

// ShownText returns a sentence of the engine in which the sources are written as by
// ShownSource.
func ShownText(text string) string {
	text = naming.ReplaceAllStringFunc(text, func(found string) string {
		parts := naming.FindStringSubmatch(found)
		list, ends := strings.CutSuffix(parts[2], ".") // the end of the sentence
		list = parts[1] + strings.Join(ShownSources(strings.Split(list, ", ")), ", ")
		if ends {
			list += "."
		}
		return list
	})
	return strings.ReplaceAll(text, "(source unnamed source", "(unnamed source")
}
