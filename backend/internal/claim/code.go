// SPDX-License-Identifier: MPL-2.0

package claim

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// A code is "claim_<day>_" and 256 bits in base64url. The day tells in which folder its
// entry is. It is the day of the event, or the one on which a hand-over code expires, so that
// all codes in an old folder can be deleted. Hand-over codes are random. The 256 bits of a delivery are the HMAC-SHA-256 of
// the event's id under a random key of the webhook: all attempts to deliver an event,
// before and after a crash, carry the same code, and it need not be stored.

const (
	codePrefix = "claim_"
	// idLength is how many of the 64 hex digits of a code's digest name its entry.
	idLength = 32

	// HMACKeySize is the length of an HMACKey in bytes.
	HMACKeySize = 32
)

// HMACKey is the random key from which the codes of one webhook are made.
type HMACKey []byte

// NewHMACKey reads a key from rand.
func NewHMACKey(rand io.Reader) (HMACKey, error) {
	key := make(HMACKey, HMACKeySize)
	if _, err := io.ReadFull(rand, key); err != nil {
		return nil, fmt.Errorf("make a claim key: %w", err)
	}
	return key, nil
}

// String keeps the key out of logs and errors.
func (HMACKey) String() string { return "[secret]" }

// GoString keeps the key out of logs and errors.
func (HMACKey) GoString() string { return "[secret]" }

// Delivery is an event whose message to one webhook carries a code.
type Delivery struct {
	// Hook is the name of the webhook, and HMACKey the one of this webhook.
	Hook    string
	HMACKey HMACKey
	// EventID and Time are those of the event.
	EventID string
	Time    time.Time
	KeyID   string
	Offer   Offer
}

// code returns the code of a delivery, and where its entry is stored.
func (d *Delivery) code() (string, location) {
	mac := hmac.New(sha256.New, d.HMACKey)
	_, _ = fmt.Fprintf(mac, "claim\x00%s\x00%s", d.Hook, d.EventID)
	return newCode(d.Time, mac.Sum(nil))
}

// newCode returns the code of a day with these 256 bits, and where its entry is stored.
func newCode(t time.Time, bits []byte) (string, location) {
	day := strconv.FormatInt(dayOf(t), 10)
	code := codePrefix + day + "_" + base64.RawURLEncoding.EncodeToString(bits)
	return code, locate(day, code)
}

// dayOf returns the number of days from 1970 to t.
func dayOf(t time.Time) int64 { return t.Unix() / (24 * 60 * 60) }

// location is where the entry of a code is stored: under id, in the folder of the day.
// digest is the SHA-256 of the code, in hex, and begins with id.
type location struct{ day, id, digest string }

func locate(day, code string) location {
	sum := sha256.Sum256([]byte(code))
	digest := hex.EncodeToString(sum[:])
	return location{day: day, id: digest[:idLength], digest: digest}
}

// parse returns where the entry of a code is stored. It returns false if text does not
// have the form of a code.
func parse(text string) (location, bool) {
	rest, ok := strings.CutPrefix(text, codePrefix)
	if !ok || len(rest) > 64 {
		return location{}, false
	}
	day, bits, ok := strings.Cut(rest, "_")
	n, err := strconv.ParseUint(day, 10, 20)
	if !ok || err != nil || strconv.FormatUint(n, 10) != day {
		return location{}, false
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(bits)
	if err != nil || len(raw) != sha256.Size || strings.ContainsAny(bits, "\r\n") {
		return location{}, false
	}
	return locate(day, text), true
}
