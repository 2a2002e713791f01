// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"maps"
	"slices"
	"strings"
)

// System is a product whose exports are known.
type System struct {
	Name string
	// Headers and Query are where its clients send their keys by default, if the gateway does not look there.
	Headers []string
	Query   string
}

var systemKong = System{Name: "Kong", Headers: []string{"apikey"}, Query: "apikey"}

// profile says how the export of a system is read. Nothing is guessed in such a file: the same name is an API key in one
// system, and a public id or an OAuth secret in another.
type profile struct {
	System
	// shape has names that only a customer of this system has all of.
	shape []string
	// keys is the name of the customer's list of keys, if there is one. Its entries without the column of the key are other credentials.
	keys string
	// columns is the default of Options.Columns.
	columns map[string]string
	// refusal says why the export has no API keys.
	refusal string
}

const noKeysAtWSO2 = "this is an export of WSO2 API Manager, and has no API keys: consumerKey is the public id of an OAuth client, and " +
	"WSO2's API keys are signed tokens that it does not store. Give the customers new keys: import a table of their names with -create"

// profiles are tried in this order.
var profiles = []profile{
	{System: System{Name: "WSO2"}, shape: []string{"data.applicationInfo"}, refusal: noKeysAtWSO2},
	{System: System{Name: "WSO2"}, shape: []string{"keys.consumerKey", "keys.keyType"}, refusal: noKeysAtWSO2},
	{System: System{Name: "WSO2"}, shape: []string{"consumerKey", "keyType"}, refusal: noKeysAtWSO2},
	{
		System: System{Name: "Apigee", Headers: []string{"apikey", "x-apikey"}, Query: "apikey"}, shape: []string{"credentials.consumerKey"}, keys: "credentials",
		columns: map[string]string{
			FieldName: "name", FieldKey: "credentials.consumerKey", FieldEnabled: "status,credentials.status",
			FieldCreated: "credentials.issuedAt", FieldExpires: "credentials.expiresAt",
		},
	},
	axway("credentials.credentialType", "credentials"),
	axway("credentials.apikeys", "credentials.apikeys"),
	{
		System: System{Name: "Zuplo"}, shape: []string{"apiKeys.key", "apiKeys.createdOn"}, keys: "apiKeys",
		columns: map[string]string{FieldName: "name", FieldKey: "apiKeys.key", FieldCreated: "apiKeys.createdOn", FieldExpires: "apiKeys.expiresOn"},
	},
	{
		System: System{Name: "Azure API Management", Headers: []string{"Ocp-Apim-Subscription-Key"}, Query: "subscription-key"},
		shape:  []string{"properties.primaryKey", "properties.state"},
		columns: map[string]string{
			FieldName: "name", FieldKey: "properties.primaryKey", FieldSecond: "properties.secondaryKey",
			FieldEnabled: "properties.state", FieldCreated: "properties.createdDate",
		},
	},
	{
		System: System{Name: "AWS API Gateway"}, shape: []string{"stageKeys", "value"},
		columns: map[string]string{FieldName: "name", FieldKey: "value", FieldEnabled: "enabled", FieldCreated: "createdDate"},
	},
	{ // token is the SHA-256 of the key
		System: System{Name: "LiteLLM"}, shape: []string{"token", "key_alias", "key_name"},
		columns: map[string]string{FieldName: "key_alias", FieldDigest: "token", FieldDisabled: "blocked", FieldCreated: "created_at", FieldExpires: "expires"},
	},
}

func axway(shape, keys string) profile {
	return profile{
		System: System{Name: "Axway", Headers: []string{"KeyId"}, Query: "KeyId"}, shape: []string{shape}, keys: keys,
		columns: map[string]string{FieldName: "name", FieldKey: keys + ".apiKey", FieldEnabled: "enabled," + keys + ".enabled", FieldContact: "email"},
	}
}

// profileOf returns the profile of a row with these names, or nil.
func (f *finder) profileOf(names []string) *profile {
	folded := make([]string, len(names))
	for i, name := range names {
		folded[i] = f.folded(name)
	}
	for i := range profiles {
		if !slices.ContainsFunc(profiles[i].shape, func(name string) bool { return !slices.Contains(folded, f.folded(name)) }) {
			return &profiles[i]
		}
	}
	return nil
}

// shapeOf returns the names in an object, and those one level below, also in lists: name, credentials.status.
func shapeOf(object map[string]any) (names []string) {
	for name := range object {
		names = append(names, name)
		for _, inner := range objectsAt(object, name) {
			for below := range inner {
				names = append(names, name+"."+below)
			}
		}
	}
	return names
}

// objectsAt returns the object, or the objects of the list, at a path such as credentials.apikeys.
func objectsAt(value any, path string) (objects []map[string]any) {
	switch v := value.(type) {
	case []any:
		for _, entry := range v {
			objects = append(objects, objectsAt(entry, path)...)
		}
	case map[string]any:
		if path == "" {
			return []map[string]any{v}
		}
		name, rest, _ := strings.Cut(path, ".")
		return objectsAt(v[name], rest)
	}
	return objects
}

// findBy returns the index of the column for each field, as p and the options say.
func (f *finder) findBy(p *profile, header []string) map[string]int {
	columns := map[string]string{}
	for _, field := range Fields() {
		columns[field] = p.columns[field]
	}
	maps.Copy(columns, f.o.Columns)
	return f.findWith(columns, header)
}

// profiled returns the row for a customer in the export of a known system.
func (f *File) profiled(p *profile, object map[string]any, n int) rawRow {
	f.System = p.System
	if p.refusal != "" {
		return rawRow{line: n, fault: p.refusal}
	}
	header, cells := flat(object)
	var keys []map[string]string
	for _, k := range objectsAt(object, p.keys) {
		names, texts := slices.Clone(header), slices.Clone(cells)
		if p.keys != "" {
			inner, values := flat(k)
			for i := range inner {
				names, texts = append(names, p.keys+"."+inner[i]), append(texts, values[i])
			}
		}
		places := f.findBy(p, names)
		f.hide(names, len(header), places)
		if f.isHeader(places) {
			keys = append(keys, f.cells(names, texts, places))
		}
	}
	if len(keys) == 0 {
		return rawRow{line: n, cells: f.cells(header, cells, f.findBy(p, header))}
	}
	return f.joined(n, keys)
}
