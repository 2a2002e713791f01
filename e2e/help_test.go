// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"
)

type parameter struct{ Name string }

// TestVaultShowsTheHelp has what Vault adds. TestPathsExplainThemselves checks the help of each path.
func TestVaultShowsTheHelp(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	for path, item := range openAPI(t, m) {
		if !strings.HasSuffix(path, "s/") {
			continue
		}
		var list struct{ Parameters []parameter }
		must(t, json.Unmarshal(item["get"], &list))
		has := func(name string) bool { return slices.Contains(list.Parameters, parameter{name}) }
		if !has("after") || !has("limit") || path == "keys/" && !has("role") {
			t.Errorf("LIST %s has the parameters %v", path, list.Parameters)
		}
	}
	if out := m.cli("path-help", m.path+"/rotate/x"); !strings.Contains(out, "Rotate a key.") || !strings.Contains(out, "request_id") {
		t.Errorf("vault path-help rotate/x: %s", out)
	}
	if out := m.cli("path-help", m.path); !strings.Contains(out, "without downtime") {
		t.Errorf("vault path-help: %s", out)
	}
}

func TestNewKeyCanBeWrappedAndIsUnwrappedOnce(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	var body map[string]any
	out := m.cli("write", "-format=json", "-wrap-ttl=60s", m.path+"/keys/acme", "role=trading")
	must(t, json.Unmarshal([]byte(out), &body))
	wrap, _ := body["wrap_info"].(map[string]any)
	token, _ := wrap["token"].(string)
	if token == "" || strings.Contains(out, "api_key") {
		t.Fatal("the answer is not wrapped")
	}
	// The wrapping token is enough to get the key.
	apiKey, _ := m.as(token).cliJSON("unwrap")["api_key"].(string)
	m.accepts(apiKey)
	if _, stderr, code := m.srv.CLI(t, token, "unwrap"); code == 0 || !strings.Contains(stderr, "wrapping token is not valid") {
		t.Errorf("unwrapped twice: exit %d, %s", code, stderr)
	}

	rotated := m.cli("write", "-f", "-field=wrapping_token", "-wrap-ttl=60s", m.path+"/rotate/acme")
	second, _ := m.as(strings.TrimSpace(rotated)).cliJSON("unwrap")["api_key"].(string)
	m.accepts(second)
	if v := m.accepts(apiKey); v.SupersededBy != 2 || time.Until(v.AcceptedUntil) < 23*time.Hour {
		t.Errorf("the former version: %+v", v)
	}
}
