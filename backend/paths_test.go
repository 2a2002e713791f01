// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/helper/consts"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/version"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// published has the operations of each path, as the reference documents them.
var published = map[string][]logical.Operation{
	"config":                {logical.ReadOperation, logical.UpdateOperation, logical.PatchOperation},
	"roles/":                {logical.ListOperation},
	"roles/:role":           {logical.CreateOperation, logical.UpdateOperation, logical.PatchOperation, logical.ReadOperation, logical.DeleteOperation},
	"roles/:role/rotate":    {logical.UpdateOperation, logical.ReadOperation},
	"keys/":                 {logical.ListOperation},
	"keys/:name":            {logical.CreateOperation, logical.UpdateOperation, logical.PatchOperation, logical.ReadOperation, logical.DeleteOperation},
	"import":                {logical.UpdateOperation},
	"static-creds/:name":    {logical.ReadOperation},
	"creds/:role":           {logical.ReadOperation},
	"rotate-leased/:key_id": {logical.UpdateOperation},
	"rotate/:name":          {logical.UpdateOperation},
	"promote/:name":         {logical.UpdateOperation},
	"rollback/:name":        {logical.UpdateOperation},
	"extend/:name":          {logical.UpdateOperation},
	"retire/:name":          {logical.UpdateOperation},
	"revoke/:name":          {logical.UpdateOperation},
	"history/:name":         {logical.ReadOperation},
	"inventory":             {logical.ReadOperation, logical.UpdateOperation},
	"restore":               {logical.UpdateOperation},
	"evidence":              {logical.ReadOperation},
	"verify":                {logical.UpdateOperation},
	"identify":              {logical.UpdateOperation},
	"refusals":              {logical.ReadOperation},
	"sweep":                 {logical.UpdateOperation},
	"info":                  {logical.ReadOperation},
	"metrics":               {logical.ReadOperation},
	"sync":                  {logical.ReadOperation},
	"lookup":                {logical.UpdateOperation},
	"verifiers/":            {logical.ListOperation},
	"verifiers/:id":         {logical.ReadOperation},
	"usage":                 {logical.UpdateOperation},
	"usage/:name":           {logical.ReadOperation},
	"confirm/:name":         {logical.UpdateOperation},
	"rollovers/":            {logical.ListOperation},
	"rollovers/:name":       {logical.ReadOperation},
	"webhooks/":             {logical.ListOperation},
	"webhooks/:name":        {logical.CreateOperation, logical.UpdateOperation, logical.PatchOperation, logical.ReadOperation, logical.DeleteOperation},
	"webhooks/:name/test":   {logical.UpdateOperation},
	"claim":                 {logical.UpdateOperation},
	"handover/:name":        {logical.UpdateOperation},
	"report-leak":           {logical.UpdateOperation},
	"rotate-self":           {logical.UpdateOperation},
	"lookup-self":           {logical.UpdateOperation},
	"incidents/":            {logical.ListOperation},
	"incidents/:id":         {logical.CreateOperation, logical.UpdateOperation, logical.ReadOperation, logical.DeleteOperation},
}

// plainReads may be answered by any node, because they only read stored metadata. All other
// operations must reach the active node of the primary cluster.
var plainReads = []string{
	"read config", "list roles/", "read roles/:role", "list keys/", "read keys/:name", "read history/:name", "read info",
}

var capture = regexp.MustCompile(`\(\?P<([a-z_]+)>[^)]*\)`)

// shown returns a pattern as the documentation writes it.
func shown(pattern string) string {
	return strings.Trim(strings.ReplaceAll(capture.ReplaceAllString(pattern, ":$1"), "/?", "/"), "^$")
}

func TestPathsAreThosePublished(t *testing.T) {
	t.Parallel()
	var names []string
	for _, path := range newMount(t).Paths {
		name := shown(path.Pattern)
		names = append(names, name)
		wantEqual(t, name, slices.Sorted(maps.Keys(path.Operations)), slices.Sorted(slices.Values(published[name])))
		for op, handler := range path.Operations {
			what, props := fmt.Sprintf("%s %s", op, name), handler.Properties()
			wantEqual(t, what+" is forwarded by a standby", props.ForwardPerformanceStandby, !slices.Contains(plainReads, what))
			wantEqual(t, what+" is forwarded by a secondary", props.ForwardPerformanceSecondary, props.ForwardPerformanceStandby)
		}
	}
	wantEqual(t, "paths", slices.Sorted(slices.Values(names)), slices.Sorted(maps.Keys(published)))
}

func TestPathsExplainThemselves(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	for _, path := range m.Paths {
		name := shown(path.Pattern)
		if path.HelpSynopsis == "" || path.HelpDescription == "" {
			t.Errorf("%s has no help", name)
		}
		if path.DisplayAttrs == nil || path.DisplayAttrs.OperationPrefix != operationPrefix || path.DisplayAttrs.OperationSuffix == "" {
			t.Errorf("%s has no display attributes", name)
		}
		for _, part := range capture.FindAllStringSubmatch(path.Pattern, -1) {
			if path.Fields[part[1]] == nil {
				t.Errorf("%s has no field %s", name, part[1])
			}
		}
		checkFields(t, name, path.Fields)
		for op, handler := range path.Operations {
			what, props := fmt.Sprintf("%s of %s", op, name), handler.Properties()
			if props.Summary == "" || props.DisplayAttrs == nil || props.DisplayAttrs.OperationVerb == "" {
				t.Errorf("%s has no summary or no verb", what)
			}
			if len(props.Responses) == 0 {
				t.Errorf("%s declares no answer", what)
			}
			for status, responses := range props.Responses {
				for _, r := range responses {
					if r.Description == "" {
						t.Errorf("%s has an answer %d without a description", what, status)
					}
					if (status == http.StatusOK && name != "metrics") != (len(r.Fields) > 0) {
						t.Errorf("%s declares an answer %d with %d fields", what, status, len(r.Fields))
					}
					checkFields(t, what, r.Fields)
				}
			}
		}
		help, err := m.HandleRequest(t.Context(), m.newRequest(logical.HelpOperation, target(path.Pattern, strings.Repeat("a", token.IDLength)), nil))
		if err != nil || !strings.Contains(fmt.Sprint(help.Data["help"]), path.HelpSynopsis) {
			t.Errorf("help of %s: %v", name, err)
		}
	}
	if resp, err := m.HandleRequest(t.Context(), m.newRequest(logical.HelpOperation, "", nil)); err != nil || !strings.Contains(fmt.Sprint(resp.Data["help"]), "API keys") {
		t.Errorf("help of the engine: %v, %v", resp, err)
	}
}

func checkFields(t *testing.T, what string, all map[string]*framework.FieldSchema) {
	t.Helper()
	for name, field := range all {
		if !fieldShape.MatchString(name) {
			t.Errorf("%s has a field with the name %q", what, name)
		}
		if !strings.HasSuffix(field.Description, ".") {
			t.Errorf("%s: field %s is described as %q", what, name, field.Description)
		}
		code := name == "code" && (what == claimPattern || strings.HasSuffix(what, "handover/:name"))
		if secretive := name == fieldAPIKey || name == fieldImportKey || name == fieldSecret || name == fieldImportPrevious || name == fieldTokens || code; secretive != (field.DisplayAttrs != nil && field.DisplayAttrs.Sensitive) {
			t.Errorf("%s: field %s is wrongly marked as sensitive or not", what, name)
		}
	}
}

// TestNoPathHidesAnother checks that a URL of each path is answered by that path.
func TestNoPathHidesAnother(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	for _, path := range m.Paths {
		for _, url := range []string{
			target(path.Pattern, strings.Repeat("a", token.IDLength)),
			capture.ReplaceAllString(strings.Trim(strings.ReplaceAll(path.Pattern, "/?", ""), "^$"), "rotate"),
		} {
			if got := m.Route(url); got != path {
				t.Errorf("%s is answered by %s", url, shown(got.Pattern))
			}
		}
	}
}

// TestAStandbyForwardsAllButPlainReads checks that a performance standby answers all other
// operations with the SDK's ErrReadOnly, which makes Vault forward them.
func TestAStandbyForwardsAllButPlainReads(t *testing.T) {
	t.Parallel()
	m, leasedID := furnished(t)
	m.Cleanup(t.Context())
	for _, state := range []consts.ReplicationState{consts.ReplicationPerformanceStandby, consts.ReplicationPerformanceSecondary} {
		standby := newIdleMount(t, m.memory, m.storage, m.clock)
		standby.view.ReplicationStateVal = state
		stopOn(t, standby.Initialize(t.Context(), &logical.InitializationRequest{Storage: m.storage}))
		before := m.snapshot()
		for _, path := range standby.Paths {
			for op := range path.Operations {
				resp, err := standby.HandleRequest(t.Context(), standby.newRequest(op, target(path.Pattern, leasedID), nil))
				local := slices.Contains(plainReads, fmt.Sprintf("%s %s", op, shown(path.Pattern)))
				if forwarded := errors.Is(err, logical.ErrReadOnly); forwarded == local || local && (err != nil || resp == nil) {
					t.Errorf("%s %s on a standby: %v, %v", op, path.Pattern, resp, err)
				}
			}
		}
		stopOn(t, standby.PeriodicFunc(t.Context(), &logical.Request{Storage: m.storage}))
		wantEqual(t, "changes by a standby", before.diff(m.snapshot()), "")
	}
}

func TestAStandbyOfAMountThatWasNeverUsedStarts(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	standby := newIdleMount(t, memory, memory, clock.NewManual(epoch))
	standby.view.ReplicationStateVal = consts.ReplicationPerformanceStandby
	stopOn(t, standby.Initialize(t.Context(), &logical.InitializationRequest{Storage: memory}))
	wantEqual(t, "entries that a standby wrote", memory.Len(), 0)
	// The same process becomes the active node.
	standby.view.ReplicationStateVal = 0
	stopOn(t, standby.PeriodicFunc(t.Context(), &logical.Request{Storage: memory}))
	standby.role(nil)
	standby.wantCodes("VALID", standby.key("acme", nil))
}

// locked is the storage of a plugin that was started after Vault was unsealed.
type locked struct{ logical.Storage }

func (locked) Put(context.Context, *logical.StorageEntry) error { return logical.ErrSetupReadOnly }
func (locked) Delete(context.Context, string) error             { return logical.ErrSetupReadOnly }

func TestInfoSaysWhatRunsAndWhetherItCanStore(t *testing.T) {
	t.Parallel()
	m, key := mountWithAcme(t, nil)
	wantValues(t, "info", m.read("info"), object{"version": version.Version, "commit": version.Commit, "schema": 1, "read_only": false})
	wantEqual(t, "the running version", m.RunningVersion, version.Version)
	m.storage = locked{m.memory}
	m = m.reopen()
	m.wantCodes("VALID", key)
	until(t, "that nothing can be stored", func() bool { return m.read("info")["read_only"] == true })
}

func TestOnlyTheMountsKeysAreSealWrapped(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("webhooks/hook", object{"url": "https://example.com/hook"})
	for _, prefix := range m.SpecialPaths().SealWrapStorage {
		if !strings.HasSuffix(prefix, "/") || len(m.memory.Paths(prefix)) == 0 {
			t.Errorf("seal wrapping of %q wraps nothing", prefix)
		}
	}
	if open := m.SpecialPaths().Unauthenticated; !slices.Equal(open, []string{"claim", "report-leak", "rotate-self", "lookup-self"}) || len(m.SpecialPaths().Root) > 0 {
		t.Errorf("unauthenticated are %q", open)
	}
}
