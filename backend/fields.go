// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"maps"

	"github.com/hashicorp/vault/sdk/framework"
)

// Names of fields that several paths have.
const (
	fieldName            = "name"
	fieldRole            = "role"
	fieldKeyID           = "key_id"
	fieldVersion         = "version"
	fieldReason          = "reason"
	fieldForce           = "force"
	fieldAfter           = "after"
	fieldLimit           = "limit"
	fieldAPIKey          = "api_key"
	fieldState           = "state"
	fieldScopes          = "scopes"
	fieldBoundCIDRs      = "bound_cidrs"
	fieldMetadata        = "custom_metadata"
	fieldEnabled         = "enabled"
	fieldEnded           = "ended"
	fieldImportKey       = "import_key"
	fieldImportSHA256    = "import_sha256"
	fieldImportPrevious  = "import_previous"
	fieldImportCreated   = "import_created_time"
	fieldOverlapPeriod   = "overlap_period"
	fieldOverlapScopes   = "overlap_scopes"
	fieldActivationDelay = "activation_delay"
	fieldOverlapEnds     = "overlap_ends"
	fieldAcceptedUntil   = "accepted_until"
	fieldExpireTime      = "expire_time"
	fieldBatchInput      = "batch_input"
	fieldBatchResults    = "batch_results"
	fieldLastRotation    = "last_vault_rotation"
	fieldNextRotation    = "next_vault_rotation"
	fieldRotationPeriod  = "rotation_period"
	fieldKnownSince      = "known_since"
)

type fields = map[string]*framework.FieldSchema

// Each of these returns a field of one type, with a description.
var (
	textField     = fieldOf(framework.TypeString)
	boolField     = fieldOf(framework.TypeBool)
	intField      = fieldOf(framework.TypeInt)
	int64Field    = fieldOf(framework.TypeInt64) // for numbers that do not fit into 32 bits
	durationField = fieldOf(framework.TypeDurationSecond)
	listField     = fieldOf(framework.TypeCommaStringSlice)
	textsField    = fieldOf(framework.TypeStringSlice) // for lists whose texts may hold commas: a single text is one item
	pairsField    = fieldOf(framework.TypeKVPairs)
	timeField     = fieldOf(framework.TypeTime)
	itemsField    = fieldOf(framework.TypeSlice)
)

func fieldOf(kind framework.FieldType) func(description string) *framework.FieldSchema {
	return func(description string) *framework.FieldSchema {
		return &framework.FieldSchema{Type: kind, Description: description}
	}
}

// byDefault sets the value of a field that is not given.
func byDefault(f *framework.FieldSchema, value any) *framework.FieldSchema {
	f.Default = value
	return f
}

// secret marks a field that user interfaces mask.
func secret(f *framework.FieldSchema) *framework.FieldSchema {
	f.DisplayAttrs = &framework.DisplayAttributes{Sensitive: true}
	return f
}

// inQuery marks a field of a LIST or READ request, so that OpenAPI documents it.
func inQuery(f *framework.FieldSchema) *framework.FieldSchema {
	f.Query = true
	return f
}

// always marks a field of an answer that is always there.
func always(f *framework.FieldSchema) *framework.FieldSchema {
	f.Required = true
	return f
}

// required marks a field without which a request is always refused.
var required = always

// join returns all fields of some sets. If two have the same name, the later one is used.
func join(sets ...fields) fields {
	all := fields{}
	for _, set := range sets {
		maps.Copy(all, set)
	}
	return all
}

func nameFields() fields {
	return fields{fieldName: textField("Name of the key: 1 to 128 of A-Z a-z 0-9 _ . @ + -, beginning with a letter or digit.")}
}

func roleFields() fields {
	return fields{fieldRole: textField("Name of the role: 1 to 128 of A-Z a-z 0-9 _ . -, beginning with a letter or digit.")}
}

func versionFields(description string) fields {
	return fields{fieldVersion: intField(description)}
}

func reasonFields() fields {
	return fields{fieldReason: textField("Reason for this request, in one line of at most 256 bytes. The history of the key shows it, so do not " +
		"put a secret in it.")}
}

func pageFields() fields {
	return fields{
		fieldAfter: inQuery(textField("Start after this name, which need not exist.")),
		fieldLimit: inQuery(intField("Maximum number of names in the response. 0 and -1 mean no limit. A limit does not save storage operations.")),
	}
}

// newKeyFields are the fields in every answer of an operation that makes a version.
func newKeyFields() fields {
	return fields{
		fieldAPIKey:  secret(textField("The new API key. Absent if it was imported or is no longer stored.")),
		fieldKeyID:   always(textField("Id of the key. It is not secret, and never changes.")),
		fieldVersion: always(intField("Number of the version.")),
		fieldState: textField("State of this version: active, or pending during the activation_delay. Absent if a repeated request is about a " +
			"version that was deleted."),
		fieldOverlapEnds: timeField("End of the overlap. Absent if no version was replaced."),
	}
}

func listAnswer(description string) map[int][]framework.Response {
	return answers(description, fields{"keys": {Type: framework.TypeStringSlice, Description: "The names, sorted."}})
}

func metadata(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
