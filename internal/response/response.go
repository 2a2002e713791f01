// SPDX-License-Identifier: MPL-2.0

// Package response has one Go type for each response that both the engine and the command apikeys know.
// The engine declares a response by its type, fills a value of it, and sends Data of that value; the command decodes
// into the same type. A field that an older engine lacks stays zero there.
//
// Tags of a field:
//
//	json:"NAME"        its name. The options after it are for the command's own JSON output only
//	help:"TEXT"        its line in the help, the OpenAPI document and the reference. Without it, the field is not declared
//	note:"TEXT"        a remark on the field where the help of a list names the fields of its items
//	sent:"always"      it is sent also if it is zero. Otherwise zero values, and nil lists and maps, are left out
//	sent:"with NAME"   it is sent also if it is zero, provided that the field NAME is sent
//	unit:"seconds"     it is a duration
package response

import (
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// Field is a field of a response, as its tags describe it.
type Field struct {
	Name, Help, Note string
	// Type is not a pointer, even if the field is one.
	Type            reflect.Type
	Always, Seconds bool

	with  string
	index []int
}

var fieldsByType sync.Map

// Fields returns the fields of a struct, with those of the structs that it embeds. The caller must not change them.
func Fields(t reflect.Type) []Field {
	cached, _ := fieldsByType.Load(t)
	if fields, ok := cached.([]Field); ok {
		return fields
	}
	var fields []Field
	for f := range t.Fields() {
		if f.Anonymous { // not VisibleFields: a field whose Go name is hidden is still sent
			for _, inner := range Fields(f.Type) {
				inner.index = slices.Concat(f.Index, inner.index)
				fields = append(fields, inner)
			}
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" || name == "-" {
			continue
		}
		one := Field{Name: name, Help: f.Tag.Get("help"), Note: f.Tag.Get("note"), Type: f.Type, Seconds: f.Tag.Get("unit") == "seconds", index: f.Index}
		if f.Type.Kind() == reflect.Pointer {
			one.Type = f.Type.Elem()
		}
		if with, ok := strings.CutPrefix(f.Tag.Get("sent"), "with "); ok {
			one.with = with
		}
		one.Always = f.Tag.Get("sent") == "always"
		fields = append(fields, one)
	}
	fieldsByType.Store(t, fields)
	return fields
}

// Data returns a struct, or a pointer to one, as the data of a Vault response. Times become RFC 3339 text in UTC, in
// whole seconds, rounded down. Lists and maps of plain values are not copied.
func Data(response any) map[string]any { return dataOf(reflect.Indirect(reflect.ValueOf(response))) }

func dataOf(v reflect.Value) map[string]any {
	fields := Fields(v.Type())
	data := make(map[string]any, len(fields))
	for i := range fields {
		if f := v.FieldByIndex(fields[i].index); fields[i].Always || !isZero(f) {
			data[fields[i].Name] = valueOf(f)
		}
	}
	for i := range fields {
		if f := &fields[i]; f.with != "" && data[f.with] != nil && data[f.Name] == nil {
			data[f.Name] = valueOf(v.FieldByIndex(f.index))
		}
	}
	return data
}

// IsObject reports whether values of t are sent as objects with Fields.
func IsObject(t reflect.Type) bool { return t.Kind() == reflect.Struct && t != timeType }

var timeType = reflect.TypeFor[time.Time]()

func isZero(v reflect.Value) bool {
	if t, ok := reflect.TypeAssert[time.Time](v); ok {
		return t.IsZero() // in any zone
	}
	return v.IsZero()
}

func valueOf(v reflect.Value) any {
	if t, ok := reflect.TypeAssert[time.Time](v); ok {
		return t.UTC().Format(time.RFC3339)
	}
	switch kind := v.Kind(); {
	case kind == reflect.Pointer && v.IsNil():
		return valueOf(reflect.Zero(v.Type().Elem()))
	case kind == reflect.Pointer:
		return valueOf(v.Elem())
	case kind == reflect.Struct:
		return dataOf(v)
	case kind == reflect.Slice && IsObject(v.Type().Elem()):
		items := make([]any, v.Len())
		for i := range items {
			items[i] = dataOf(v.Index(i))
		}
		return items
	case kind == reflect.Map && IsObject(v.Type().Elem()):
		items := make(map[string]any, v.Len())
		for name, item := range v.Seq2() {
			items[name.String()] = dataOf(item)
		}
		return items
	case kind == reflect.Slice && v.IsNil():
		return reflect.MakeSlice(v.Type(), 0, 0).Interface()
	case kind == reflect.Map && v.IsNil():
		return reflect.MakeMap(v.Type()).Interface()
	}
	return v.Interface()
}
