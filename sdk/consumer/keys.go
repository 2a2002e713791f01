// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// KeysOrigin reads one or two keys that a person keeps up to date; see [Keys] and
// [KeysFile].
type KeysOrigin struct {
	variable, file string // one of the two

	mu   sync.Mutex
	last string // the last key that a server refused
}

// Keys returns an Origin that reads one or two API keys from an environment variable,
// for clients who are sent their keys by mail. The first one is used, and the other one
// after a refusal. So the new key can be added before the old one at any time until
// the old one ends. Separate them by white space, a comma or a semicolon.
func Keys(variable string) *KeysOrigin {
	return &KeysOrigin{variable: variable}
}

// KeysFile is [Keys] for a file. It is read again every second, and when a key is
// refused, so that a person can change it without a restart. Lines that begin with #
// are comments.
func KeysFile(path string) *KeysOrigin {
	return &KeysOrigin{file: path}
}

// String returns the name of the variable, or the path of the file.
func (k *KeysOrigin) String() string {
	if k.file != "" {
		return shownFile(k.file)
	}
	if strings.ContainsAny(k.variable, "+/=") { // base64, and no name of a variable
		return "$" + hidden
	}
	if _, ok := os.LookupEnv(k.variable); !ok || own.MatchString(k.variable) {
		return "$" + shownMissing(k.variable)
	}
	return "$" + k.variable
}

// fixed reports whether waiting for another result is in vain.
func (k *KeysOrigin) fixed() bool { return k.file == "" }

// read returns the content of the variable or the file, and when to look again.
func (k *KeysOrigin) read() ([]byte, time.Duration, error) {
	if k.file != "" {
		content, err := readFile(k.file)
		return content, pollFile, err
	}
	value, ok := os.LookupEnv(k.variable)
	if !ok {
		return nil, 0, fmt.Errorf("consumer.Keys takes the name of an environment variable, and %s is not set", k)
	}
	return []byte(value), 0, nil
}

// patience is short, because nobody changes the keys while a request waits.
func (*KeysOrigin) patience() time.Duration { return firstPause }

// refused stores the key that a server refuses, so that the next look brings the other
// one.
func (k *KeysOrigin) refused(secret string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last = secret
}

var errNoKeys = errors.New("one or two API keys are expected, with a space, a comma or a line break between them")

// Fetch returns the first key, or the other one if the first was the last to be
// refused. A server may refuse a good key for reasons of its own, so either can follow
// the other.
func (k *KeysOrigin) Fetch(context.Context) (Fetched, error) {
	content, next, err := k.read()
	if err != nil {
		return Fetched{}, err
	}
	keys, err := parseKeys(content)
	if err != nil {
		return Fetched{}, fmt.Errorf("%s: %w", k, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	index := slices.IndexFunc(keys, func(key Key) bool { return key.secret != k.last })
	return Fetched{Key: keys[max(0, index)], Next: next}, nil
}

// parseKeys parses the text that Keys and KeysFile describe. Its errors never show any
// of it.
func parseKeys(content []byte) ([]Key, error) {
	if len(content) > maxFile {
		return nil, errLongFile
	}
	keys := []Key{}
	for line := range strings.Lines(string(plainText(content))) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		for _, word := range strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\r\n,;", r) }) {
			key, err := NewKey(token.Unwrap(word), 0)
			if err != nil {
				return nil, err
			}
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 || len(keys) > 2 {
		return nil, errNoKeys
	}
	return keys, nil
}
