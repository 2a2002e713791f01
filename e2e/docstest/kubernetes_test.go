// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const kubernetesExamples = "docs/how-to/examples/kubernetes/"

// manifest is what the tests need to know of a Kubernetes resource.
type manifest struct {
	APIVersion string `yaml:"apiVersion"`
	Kind       string
	Spec       struct {
		Mount, Path      string
		AllowStaticCreds bool `yaml:"allowStaticCreds"`
		Destination      struct {
			Transformation transformation
		}
		Target struct {
			Template struct {
				Data map[string]string
			}
		}
	}
}

// transformation is how Vault Secrets Operator filters an answer.
type transformation struct {
	ExcludeRaw         bool `yaml:"excludeRaw"`
	Includes, Excludes []string
}

func manifests(t *testing.T, name string) []manifest {
	t.Helper()
	var found []manifest
	decoder := yaml.NewDecoder(strings.NewReader(harness.ReadFile(t, harness.Checkout(t), kubernetesExamples, name)))
	for {
		var m manifest
		if err := decoder.Decode(&m); errors.Is(err, io.EOF) {
			return found
		} else if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		found = append(found, m)
	}
}

// kubernetesData returns the secret that Vault Secrets Operator makes of an answer: the
// fields that pass excludes, then includes, and the whole answer as _raw.
func (f transformation) kubernetesData(t *testing.T, answer map[string]any) map[string]string {
	t.Helper()
	matches := func(patterns []string, name string) bool {
		return slices.ContainsFunc(patterns, func(p string) bool { return regexp.MustCompile(p).MatchString(name) })
	}
	data := map[string]string{}
	for name, value := range answer {
		if !matches(f.Excludes, name) && (len(f.Includes) == 0 || matches(f.Includes, name)) {
			data[name] = asText(t, value)
		}
	}
	if !f.ExcludeRaw {
		data["_raw"] = asText(t, answer)
	}
	return data
}

// unwatched are the fields whose changes Vault Secrets Operator 1.4 ignores.
var unwatched = regexp.MustCompile(`^ttl|rotation_schedule|rotation_period|last_vault_rotation|_raw$`)

// restarts reports whether Vault Secrets Operator restarts workloads when a
// secret changes so.
func restarts(before, after map[string]string) bool {
	watched := func(data map[string]string) map[string]string {
		data = maps.Clone(data)
		maps.DeleteFunc(data, func(name, _ string) bool { return unwatched.MatchString(name) })
		return data
	}
	return !reflect.DeepEqual(watched(before), watched(after))
}

// TestDocsKubernetesRestartsOnlyForANewKey applies the rules of Vault Secrets Operator
// to the answers of a real server. With the manifest of the page, a change of the role
// must not restart workloads, and a rotation must.
func TestDocsKubernetesRestartsOnlyForANewKey(t *testing.T) {
	t.Parallel()
	all := manifests(t, "vault-secrets-operator.yaml")
	secret := all[len(all)-1]
	if secret.Kind != "VaultDynamicSecret" || !secret.Spec.AllowStaticCreds || secret.Spec.Mount != "apikeys" {
		t.Fatalf("the manifest does not end with the secret of the key: %+v", secret)
	}
	name := strings.TrimPrefix(secret.Spec.Path, "static-creds/")

	m := newMount(t)
	read := func() map[string]any {
		t.Helper()
		answer := m.read(secret.Spec.Path)
		// Without rotation_period and last_vault_rotation the operator reads the key
		// once and never again.
		number, _ := answer["rotation_period"].(json.Number)
		if period, err := number.Int64(); err != nil || period < 1 || answer["last_vault_rotation"] == nil {
			t.Fatalf("the operator does not take this for a key that rotates: rotation_period %v, last_vault_rotation %v",
				answer["rotation_period"], answer["last_vault_rotation"])
		}
		return answer
	}
	m.write("roles/demo", map[string]any{"overlap_period": "24h"})
	m.write("keys/"+name, map[string]any{"role": "demo"})

	filter, none := secret.Spec.Destination.Transformation, transformation{}
	before := read()
	if data := filter.kubernetesData(t, before); len(data) != 1 || data["api_key"] != before["api_key"] {
		t.Errorf("the secret has %d fields, want api_key alone", len(data))
	}
	for _, change := range []map[string]any{
		{"overlap_period": "12h"},
		{"rotation_period": "720h"},
		{"rotation_period": "480h", "rotation_jitter": 10},
		{"rotation_period": 0, "rotation_schedule": "0 3 * * SUN"},
		{"refresh_interval": "5m"},
	} {
		m.write("roles/demo", change)
		after := read()
		if restarts(filter.kubernetesData(t, before), filter.kubernetesData(t, after)) {
			t.Errorf("a change of the role to %v restarts the workloads", change)
		}
		if _, refresh := change["refresh_interval"]; !refresh && !restarts(none.kubernetesData(t, before), none.kubernetesData(t, after)) {
			t.Errorf("a change of the role to %v would restart nobody without the filter either: the test proves nothing", change)
		}
		before = after
	}
	m.write("rotate/"+name, nil)
	if !restarts(filter.kubernetesData(t, before), filter.kubernetesData(t, read())) {
		t.Error("a rotation does not restart the workloads: they keep the old key until it is refused")
	}
}

// TestDocsExternalSecretHasTheKeyAlone checks the template for External Secrets
// Operator, which writes the secret again when the template gives another result. So
// the template must have nothing but the key.
func TestDocsExternalSecretHasTheKeyAlone(t *testing.T) {
	t.Parallel()
	all := manifests(t, "external-secrets.yaml")
	got := all[len(all)-1].Spec.Target.Template.Data
	if want := map[string]string{"api_key": "{{ .api_key }}"}; !reflect.DeepEqual(got, want) {
		t.Errorf("the secret's template is %v, want %v", got, want)
	}
}
