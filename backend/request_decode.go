// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-secure-stdlib/parseutil"
	"github.com/hashicorp/vault/sdk/framework"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// Limits of what a request may hold. Vault itself refuses bodies over 32 MiB.
const (
	maxText  = 4096
	maxItems = 1000
)

var fieldShape = regexp.MustCompile(`^[a-z][a-z0-9_]{0,63}$`)

// input is the body of a request after decodeFields. Every value has the one Go type of its
// field. The SDK quotes values that it cannot decode in errors, logs and the audit; so it never
// gets such a value.
type input struct {
	values map[string]any
	// nulls are the fields that were null. PATCH resets them to their defaults.
	nulls []string
	// ignored are the unknown fields of a path that ignores them.
	ignored []string
	// whole are the maps for which keptWhole is true.
	whole []string
	// invalid are fields that decodeVerify could not read.
	invalid []invalidField
}

// decodeFields checks raw against a schema. An unknown field is an error, or is listed in
// ignored if lenient is set. No error holds a value.
func decodeFields(schema map[string]*framework.FieldSchema, raw map[string]any, lenient bool) (*input, error) {
	in := &input{values: make(map[string]any, len(raw))}
	for _, name := range sortedNames(raw) {
		field, known := schema[name]
		switch {
		case !known && lenient:
			in.ignored = append(in.ignored, safeFieldName(name))
		case !known:
			return nil, badInput("%s is not a field of this path; accepted: %s", safeFieldName(name), acceptedNames(schema))
		case raw[name] == nil:
			in.nulls = append(in.nulls, name)
		default:
			decode := decodeValue
			if _, lines := pastedLists[name]; lines && field.Type == framework.TypeCommaStringSlice {
				decode = decodePasted(name)
			}
			value, err := decode(field.Type, raw[name])
			if err != nil {
				return nil, badInput("%s must be %s", name, err)
			}
			if text, isText := value.(string); isText && name == fieldReason {
				value = redact.Text(text) // a refusal would delay the revocation of the key that it names
			}
			in.values[name] = value
			if field.Type == framework.TypeKVPairs && keptWhole(raw[name]) {
				in.whole = append(in.whole, name)
			}
		}
	}
	return in, nil
}

func acceptedNames(schema map[string]*framework.FieldSchema) string {
	if len(schema) == 0 {
		return "none"
	}
	return strings.Join(sortedNames(schema), ", ")
}

// safeFieldName returns the name of an unknown field if it looks like one: a
// secret may have been put where a name belongs.
func safeFieldName(name string) string {
	if fieldShape.MatchString(name) {
		return strconv.Quote(name)
	}
	return "a field (name withheld)"
}

// ignoredWarning returns a warning with the fields that were ignored, up to ten of them.
func ignoredWarning(names []string) string {
	const most = 10
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	return "ignored fields that this path does not have: " + phrase.Few(names, most, len(names))
}

func sortedNames[V any](m map[string]V) []string {
	return slices.Sorted(maps.Keys(m))
}

// decodeValue returns v as the Go type of kind. Its error completes the
// sentence "<field> must be ...".
func decodeValue(kind framework.FieldType, v any) (any, error) {
	switch kind {
	case framework.TypeString:
		return decodeText(v)
	case framework.TypeBool:
		return decodeBool(v)
	case framework.TypeInt:
		return parseInt(v)
	case framework.TypeInt64:
		return parseInt64(v)
	case framework.TypeDurationSecond:
		return decodeDuration(v)
	case framework.TypeCommaStringSlice:
		return decodeList(v)
	case framework.TypeStringSlice:
		return decodeTexts(v)
	case framework.TypeCommaIntSlice:
		return decodeInts(v)
	case framework.TypeKVPairs:
		return decodePairs(v)
	case framework.TypeSlice:
		return decodeItems(v)
	default:
		return nil, fmt.Errorf("of a type that this path can read")
	}
}

func decodeText(v any) (any, error) {
	s, ok := v.(string)
	if !ok {
		return nil, fmt.Errorf("a string, got %s", kindName(v))
	}
	return s, nil
}

func decodeBool(v any) (any, error) {
	switch b := v.(type) {
	case bool:
		return b, nil
	case string:
		if parsed, err := strconv.ParseBool(b); err == nil {
			return parsed, nil
		}
	}
	return nil, fmt.Errorf("true or false, got %s", kindName(v))
}

// parseInt accepts the numbers of 32 bits.
func parseInt(v any) (int, error) {
	n, err := parseInt64(v)
	if err != nil || n < math.MinInt32 || n > math.MaxInt32 {
		return 0, fmt.Errorf("a whole number, got %s", kindName(v))
	}
	return int(n), nil
}

func parseInt64(v any) (int64, error) {
	text := ""
	switch n := v.(type) {
	case json.Number:
		text = n.String()
	case string:
		text = strings.TrimSpace(n)
	case int:
		return int64(n), nil
	case int64:
		return n, nil
	case float64:
		if n == math.Trunc(n) && math.Abs(n) < 1<<53 {
			return int64(n), nil
		}
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("a whole number, got %s", kindName(v))
	}
	return n, nil
}

const durationRule = `a duration in whole seconds, such as "30d", "24h", "90s" or 3600, from 0 to 100 years`

// decodeDuration returns whole seconds as an int, which is how the SDK's duration fields hold
// them.
func decodeDuration(v any) (any, error) {
	seconds, err := parseInt64(v)
	if text, ok := v.(string); ok {
		seconds, err = parseDurationText(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s, got %s that is none", durationRule, kindName(v))
	}
	if seconds < 0 {
		return nil, fmt.Errorf("%s, got a negative one", durationRule)
	}
	if seconds > int64(role.MaxDuration/time.Second) {
		return nil, fmt.Errorf("%s, got a longer one", durationRule)
	}
	return int(seconds), nil
}

func parseDurationText(s string) (int64, error) {
	s = strings.TrimSpace(s)
	if s == "" || len(s) > 32 {
		return 0, fmt.Errorf("not a duration")
	}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, nil
	}
	d, err := parseutil.ParseDurationSecond(s)
	if err != nil || d%time.Second != 0 {
		return 0, fmt.Errorf("not a duration in whole seconds")
	}
	return int64(d / time.Second), nil
}

// kindName returns what kind of value v is, never the value.
func kindName(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case string:
		return "a string"
	case bool:
		return "true or false"
	case json.Number, int, int64, float64:
		return "a number"
	case []any, []string, []int:
		return "a list"
	case map[string]any, map[string]string:
		return "a map"
	}
	return "something else"
}
