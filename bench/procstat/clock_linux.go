package procstat

import (
	"time"

	"golang.org/x/sys/unix"
)

// clockCPU returns the CPU time of all threads of a process, to the nanosecond. Threads that have
// ended are included. The files in /proc are not good enough for this. /proc/pid/stat counts in steps
// of 10 ms, which is more than an idle broker uses in a second. The schedstat files leave out threads
// that have ended.
func clockCPU(pid int) (time.Duration, bool) {
	// Build the clock id as clock_getcpuclockid(3) does, with CPUCLOCK_SCHED in the low bits.
	const sched = 2
	clock := ^int32(pid)<<3 | sched
	var used unix.Timespec
	if err := unix.ClockGettime(clock, &used); err != nil {
		return 0, false
	}
	return time.Duration(used.Nano()), true
}
