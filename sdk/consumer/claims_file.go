// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	// pollClaims is how often the file of ClaimsFile is read while all is well. Another program
	// may have redeemed a code.
	pollClaims = time.Minute
	// claimRoom is more than any key takes as JSON, with the messages.
	claimRoom = 8 << 10
	// keptMessages is how many messages the file remembers.
	keptMessages = 32
)

// stored is what the file has: the key in use, since when, the one before it, and the address that
// they came from. Older releases read the key and the messages.
type stored struct {
	answer
	Time     int64  `json:"time,omitempty"` // in Unix seconds
	Address  string `json:"address,omitempty"`
	Previous string `json:"former,omitempty"`
	// Messages are the ids of the webhooks' messages whose codes were redeemed last, so that
	// no program that shares the file uses a code twice.
	Messages []string `json:"messages,omitempty"`
}

// remember adds the id of a message, if there is one, and forgets the oldest ones.
func remember(messages []string, message string) []string {
	if message != "" {
		messages = append(messages, message)
	}
	return messages[max(0, len(messages)-keptMessages):]
}

// kept returns what the file has.
func (c *Claims) kept() (kept stored, err error) {
	content, err := readFile(c.store)
	if errors.Is(err, os.ErrNotExist) {
		return kept, fmt.Errorf("%s: no key was claimed yet", shownMissing(c.store))
	}
	if err == nil && json.Unmarshal(content, &kept) != nil {
		err = fmt.Errorf("%s cannot be read as a claimed key", shownFile(c.store))
	}
	if err == nil && kept.key().IsZero() {
		err = fmt.Errorf("%s: %w", shownFile(c.store), errBadKey)
	}
	return kept, err
}

// had reports whether the code of a message was redeemed by a program that uses the same file.
func (c *Claims) had(message string) bool {
	if c.store == "" {
		return false
	}
	kept, err := c.kept()
	return err == nil && slices.Contains(kept.Messages, message)
}

// strayError means that a key is in the file path instead of the store.
type strayError struct {
	error
	path string
}

// fill replaces the file by what obtain returns. A place without room or permission fails before
// obtain is called: an empty file fits even on a full disk, so the new one is filled first. If the
// file does not have the key insteadOf any more, another program was faster: then the file stays,
// and fill returns what it has. insteadOf is empty for any key.
func (c *Claims) fill(insteadOf string, obtain func() (stored, error)) (stored, error) {
	if info, err := os.Stat(c.store); err == nil && info.IsDir() {
		return stored{}, errors.New("consumer.ClaimsFile takes the path of a file, and this is a folder")
	}
	if err := os.MkdirAll(filepath.Dir(c.store), 0o700); err != nil {
		return stored{}, fmt.Errorf("the folder for the claimed key cannot be made: %w", errors.Unwrap(err))
	}
	fresh, err := os.CreateTemp(filepath.Dir(c.store), filepath.Base(c.store)+".*")
	if err != nil {
		return stored{}, fmt.Errorf("the file for the claimed key cannot be made: %w", errors.Unwrap(err))
	}
	defer func() { _ = fresh.Close() }()
	if _, err = fresh.Write(bytes.Repeat([]byte(" "), claimRoom)); err == nil {
		err = fresh.Sync()
	}
	if err != nil {
		_ = os.Remove(fresh.Name())
		return stored{}, fmt.Errorf("there is no room for the claimed key: %w", errors.Unwrap(err))
	}
	next, err := obtain()
	if err != nil {
		_ = os.Remove(fresh.Name())
		return stored{}, err
	}
	if now, err := c.kept(); err == nil && insteadOf != "" && now.APIKey != insteadOf {
		_ = os.Remove(fresh.Name())
		return now, nil
	}
	content, err := json.Marshal(next)
	if err == nil {
		_, err = fresh.WriteAt(content, 0)
	}
	if err == nil {
		err = fresh.Truncate(int64(len(content)))
	}
	if err == nil {
		err = fresh.Sync()
	}
	if err == nil {
		err = c.replace(fresh.Name(), content)
	}
	if err != nil {
		return next, &strayError{errors.Unwrap(err), fresh.Name()}
	}
	return next, nil
}

// replace moves the new file to its place. A file that is a mount of its own cannot be replaced, so
// it is written.
func (c *Claims) replace(fresh string, content []byte) error {
	if os.Rename(fresh, c.store) == nil {
		return nil
	}
	if err := os.WriteFile(c.store, content, 0o600); err != nil {
		return err
	}
	return os.Remove(fresh)
}
