//go:build !linux

package procstat

import "time"

// clockCPU is available on Linux only.
func clockCPU(int) (time.Duration, bool) { return 0, false }
