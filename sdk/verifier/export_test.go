// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"errors"
	"io"
	"time"
)

// Uncollected returns how many removed shortcuts have uses that were not collected yet.
func (v *Verifier) Uncollected() int {
	v.shortcuts.mu.Lock()
	defer v.shortcuts.mu.Unlock()
	return len(v.shortcuts.displaced)
}

// SetMachine replaces the clocks of the machine.
func (v *Verifier) SetMachine(boot string, uptime func() time.Duration, wall func() time.Time) {
	v.machine = func() moment { return moment{boot, uptime(), wall()} }
	v.started = v.machine()
}

// SetDisk calls fault before the file is read or changed, which fails with its error.
func (v *Verifier) SetDisk(fault func(operation string) error) {
	v.file.disk = &faultyDisk{v.file.disk, fault}
}

type faultyDisk struct {
	disk
	fault func(string) error
}

func (d *faultyDisk) read() ([]byte, error) {
	if err := d.fault("read"); err != nil {
		return nil, err
	}
	return d.disk.read()
}

func (d *faultyDisk) appendLines(lines []byte, durable bool) error {
	if err := d.fault("append"); err != nil {
		return err
	}
	return d.disk.appendLines(lines, durable)
}

func (d *faultyDisk) replace(write func(io.Writer) error) (int64, error) {
	if err := d.fault("replace"); err != nil {
		return 0, err
	}
	length, err := d.disk.replace(write)
	return length, errors.Join(err, d.fault("sync"))
}

func (d *faultyDisk) remove() error {
	if err := d.fault("remove"); err != nil {
		return err
	}
	return d.disk.remove()
}
