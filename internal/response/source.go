// SPDX-License-Identifier: MPL-2.0

package response

import "strings"

// noName is the engine's name for a source, or for an instance of a client, that has none.
const noName = "default"

// ShownSource returns the name of a source, or of an instance of a client, as people should
// see it. If there is no name, the engine says "default", which programs rely on but people
// do not understand. If several callers gave no name, it adds " by" and the caller.
func ShownSource(name string) string {
	switch {
	case name == noName, strings.HasPrefix(name, noName+" by "):
		return "unnamed source" + name[len(noName):]
	case name == "instance "+noName:
		return "unnamed instance"
	}
	return name
}
