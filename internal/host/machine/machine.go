// Package machine reports the processors, memory, disk space and file descriptors available to a broker.
package machine

import (
	"runtime"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Processors returns how much CPU time the process may use in a second. Go's own number follows a control group's
// limit too, but rounds it up to at least 2. It reads the limits anew at each call.
func Processors() float64 { return min(float64(runtime.GOMAXPROCS(0)), cpuQuota("/proc")) }

// Memory returns the available memory in bytes, or 0 if unknown. That is the machine's memory or
// GroupLimit, whichever is less. It reads the limits anew at each call.
func Memory() int64 { return smallest(memlimit.FromSystem, GroupLimit) }

// GroupLimit returns the lowest memory limit of the process's control groups, or memlimit.ErrNoLimit. The kernel kills
// a process at memory.max. From memory.high on it throttles the process, which for a broker is as bad.
func GroupLimit() (uint64, error) {
	least := smallest(memlimit.FromCgroup, func() (uint64, error) { return throttleLimit("/proc") })
	if least == 0 {
		return 0, memlimit.ErrNoLimit
	}
	return uint64(least), nil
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
