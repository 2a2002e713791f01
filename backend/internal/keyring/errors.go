// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"errors"
	"fmt"
)

// The rules that a transition can run against. A RuleError wraps one of them.
var (
	ErrNoSuchVersion  = errors.New("no such version")
	ErrVersionNeeded  = errors.New("version is required")
	ErrWrongState     = errors.New("the version's state does not allow it")
	ErrFinal          = errors.New("the version has ended for good")
	ErrWindowFull     = errors.New("too many accepted versions")
	ErrPendingExists  = errors.New("a version is pending")
	ErrNotRestorable  = errors.New("outside the rollback window")
	ErrTokenGone      = errors.New("the plaintext is no longer stored")
	ErrNotDrained     = errors.New("not drained")
	ErrEndsActive     = errors.New("this would end the active version")
	ErrOverlapTooLong = errors.New("the overlap is too long")
	ErrNotLater       = errors.New("the end would not move later")
	ErrDisabled       = errors.New("the key is disabled")
	ErrExpired        = errors.New("the expire_time of the key is over")
	ErrLeased         = errors.New("the key is leased")
	ErrNobodyCanRead  = errors.New("no client could read the new key")
)

// RuleError is the answer to a transition that the rules forbid. Nothing has
// changed. Its text is meant for the caller and holds no secret.
type RuleError struct {
	Rule error
	Text string
}

func (r *RuleError) Error() string { return r.Text }

// Unwrap returns the rule, one of the Err variables of this package.
func (r *RuleError) Unwrap() error { return r.Rule }

func refuse(rule error, format string, args ...any) error {
	return &RuleError{Rule: rule, Text: fmt.Sprintf(format, args...)}
}
