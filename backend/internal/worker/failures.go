// SPDX-License-Identifier: MPL-2.0

package worker

import "cmp"

// Failures counts how often a task fails that has many items. An item that fails does not delay
// the others. If too many fail in a row, it is hardly their own fault: the task should then
// end, and go on in its next run.
type Failures struct {
	// Most is how many may fail in a row.
	Most int
	// First is the first error, nil where nothing has failed.
	First error

	row int
}

// Count records the result of one item, nil if it has succeeded.
func (f *Failures) Count(err error) {
	if err == nil {
		f.row = 0
		return
	}
	f.row++
	f.First = cmp.Or(f.First, err)
}

// TooMany reports whether so many items have failed in a row that the task should end.
func (f *Failures) TooMany() bool { return f.row >= f.Most }
