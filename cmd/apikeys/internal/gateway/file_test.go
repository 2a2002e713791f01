// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func TestAConfigurationInUTF16IsRead(t *testing.T) {
	t.Parallel()
	text, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(wholeConfig)
	name := filepath.Join(t.TempDir(), "gateway.hcl")
	if err == nil {
		err = os.WriteFile(name, []byte(text), 0o600)
	}
	if err == nil {
		_, _, err = load(name)
	}
	if err != nil {
		t.Error(err)
	}
}
