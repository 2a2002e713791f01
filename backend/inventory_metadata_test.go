// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/logical"
)

func TestInventoryFiltersByMetadata(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(nil)
	m.write("roles/other", object{})
	m.key("main", object{fieldMetadata: object{"tenant": "c1", "tariff": "gold"}})
	m.key("longer", object{fieldMetadata: object{"tenant": "c10", "tariff": "gold"}})
	m.key("plain", nil)
	m.write("keys/second", object{fieldRole: "other", fieldMetadata: object{"tenant": "c1"}})
	for _, c := range []struct {
		data object
		want string
	}{
		{object{fieldMetadata: "tenant=c1"}, "main second"},
		{object{fieldMetadata: "tenant=c1", "limit": 1}, "main second"},
		{object{fieldMetadata: "tenant=c1", fieldRole: "other", fieldUse: true}, "second"},
		{object{fieldMetadata: "tenant=c1,tariff=gold"}, "main"},
		{object{fieldMetadata: []string{"tenant=c1", "tariff=gold"}}, "main"}, // as Vault passes a repeated parameter
		{object{fieldMetadata: "tenant="}, ""},
		{object{fieldMetadata: "tenant=*"}, ""},
	} {
		if got := strings.Join(slices.Sorted(maps.Keys(m.inventoryOf(c.data))), " "); got != c.want {
			t.Errorf("%v finds %q, want %q", c.data, got, c.want)
		}
	}
	m.refused(badStatus, logical.ReadOperation, "inventory", object{fieldMetadata: "c1"}, fieldMetadata, "name=value")
}
