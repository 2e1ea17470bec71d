// Package machine reports the memory, disk space and file descriptors available to a broker.
package machine

import (
	"errors"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Memory returns the available memory in bytes, or 0 if unknown. That is the machine's memory or
// the lowest limit of the process's control groups, whichever is less. The kernel kills a process
// that exceeds it.
func Memory() int64 { return smallest(memlimit.FromSystem, memlimit.FromCgroup) }

// GroupMemory returns the lowest memory limit of the process's control groups in bytes, or 0 if
// there is none. known is false if the limit can't be read.
func GroupMemory() (limit int64, known bool) {
	n, err := memlimit.FromCgroup()
	switch {
	case err == nil:
		return int64(n), true
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported):
		return 0, true
	}
	return 0, false
}

// smallest returns the lowest limit, ignoring sources that fail or have no limit.
func smallest(sources ...memlimit.Provider) int64 {
	least := int64(0)
	for _, source := range sources {
		if n, err := source(); err == nil && int64(n) > 0 && (least == 0 || int64(n) < least) {
			least = int64(n)
		}
	}
	return least
}
