// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
)

// isKubernetesSecret reports whether an object is a Secret.
func isKubernetesSecret(object map[string]any) bool {
	return object["kind"] == "Secret" && object["apiVersion"] == "v1"
}

// decodeSecret returns the values of a Secret as text. Those in data are in base64, and are empty if that is not valid.
func decodeSecret(secret map[string]any) map[string]any {
	values := map[string]any{}
	coded, _ := secret["data"].(map[string]any)
	for name, value := range coded {
		text, err := base64.StdEncoding.DecodeString(textOf(value))
		if values[name] = ""; err == nil {
			values[name] = string(text)
		}
	}
	plain, _ := secret["stringData"].(map[string]any)
	maps.Copy(values, plain)
	return values
}

// secretRows returns the customers in a Secret, without their numbers. Kong's ingress controller has a Secret for each key, and Envoy
// Gateway one with a key for each client. Nothing marks the latter, so it is read only if it is alone: among others it may have any password.
func (f *File) secretRows(secret map[string]any, listed bool) (rows []rawRow) {
	values := decodeSecret(secret)
	about, _ := secret["metadata"].(map[string]any)
	labels, _ := about["labels"].(map[string]any)
	kind := cmp.Or(textOf(labels["konghq.com/credential"]), textOf(values["kongCredType"]))
	switch {
	case kind == "key-auth", f.o.Columns[FieldKey] != "":
		if kind != "" {
			f.System = systemKong
		}
		header, cells := flat(map[string]any{"data": values, "metadata": map[string]any{"name": about["name"], "namespace": about["namespace"]}})
		places := f.findBy(&profile{columns: map[string]string{FieldName: "metadata.name", FieldKey: "data.key"}}, header)
		f.hide(header, 0, places)
		return []rawRow{{cells: f.cells(header, cells, places)}}
	case listed, kind != "", textOf(secret["type"]) != "" && secret["type"] != "Opaque":
		return []rawRow{{cells: map[string]string{FieldName: textOf(about["name"])}, fault: "this Secret is no key-auth credential of Kong, and its " +
			"values in base64 may be any passwords: export with -l konghq.com/credential=key-auth or, for Envoy Gateway, the Secret of the clients alone"}}
	}
	f.System = System{Name: "Envoy Gateway"}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		rows = append(rows, rawRow{cells: map[string]string{FieldName: name, FieldKey: textOf(values[name])}})
	}
	return rows
}
