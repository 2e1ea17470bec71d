// Package machine reports the memory, disk space and file descriptors available to a broker.
package machine

import "github.com/KimMachineGun/automemlimit/memlimit"

// Memory returns the available memory in bytes, or 0 if unknown. That is the machine's memory or
// the lowest limit of the process's control groups, whichever is less. The kernel kills a process
// that exceeds this amount.
func Memory() int64 { return smallest(memlimit.FromSystem, memlimit.FromCgroup) }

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
