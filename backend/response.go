// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"reflect"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// responseOf returns a value of package response as a Vault response.
func responseOf(value any) *logical.Response { return &logical.Response{Data: response.Data(value)} }

// fieldsOf declares the fields of a type of package response.
func fieldsOf[T any]() fields {
	all := fields{}
	for _, f := range response.Fields(reflect.TypeFor[T]()) {
		if f.Help == "" {
			continue
		}
		schema := &framework.FieldSchema{Type: fieldTypes[f.Type], Description: f.Help, Required: f.Always}
		switch {
		case f.Seconds:
			schema.Type = framework.TypeDurationSecond
		case schema.Type != framework.TypeInvalid:
		case f.Type.Kind() == reflect.Slice:
			schema.Type, schema.Description = framework.TypeSlice, f.Help+eachHas(f.Type.Elem())
		default:
			schema.Type, schema.Description = framework.TypeMap, f.Help+eachHas(f.Type.Elem())
		}
		all[f.Name] = schema
	}
	return all
}

var fieldTypes = map[reflect.Type]framework.FieldType{
	reflect.TypeFor[string]():            framework.TypeString,
	reflect.TypeFor[bool]():              framework.TypeBool,
	reflect.TypeFor[int]():               framework.TypeInt,
	reflect.TypeFor[int64]():             framework.TypeInt64,
	reflect.TypeFor[uint64]():            framework.TypeInt64,
	reflect.TypeFor[float64]():           framework.TypeFloat,
	reflect.TypeFor[time.Time]():         framework.TypeTime,
	reflect.TypeFor[[]string]():          framework.TypeCommaStringSlice,
	reflect.TypeFor[map[string]string](): framework.TypeKVPairs,
}

// eachHas returns a sentence that names the fields of the items of a list or a map, if they have any.
func eachHas(item reflect.Type) string {
	if !response.IsObject(item) {
		return ""
	}
	var names []string
	for _, f := range response.Fields(item) {
		if f.Note != "" {
			f.Name += " (" + f.Note + ")"
		}
		names = append(names, f.Name)
	}
	last := len(names) - 1
	return " Each has " + strings.Join(names[:last], ", ") + " and " + names[last] + "."
}
