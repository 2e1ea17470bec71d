package machine

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
)

// cpuQuota returns the lowest limit on CPU time of the process's control groups, in processors, or +Inf. The argument
// is the directory of the file system proc.
func cpuQuota(proc string) float64 {
	least := math.Inf(1)
	for controller, files := range map[string][]string{"": {"cpu.max"}, "cpu": {"cpu.cfs_quota_us", "cpu.cfs_period_us"}} {
		dirs, _ := groupDirectories(proc, controller) // Without them, there is no limit.
		for _, dir := range dirs {
			text := ""
			for _, file := range files {
				content, _ := os.ReadFile(filepath.Join(dir, file)) // A missing file sets no limit, and neither do "max" and -1.
				text += string(content) + " "
			}
			var quota, period float64
			if _, err := fmt.Sscan(text, &quota, &period); err == nil && quota > 0 && period > 0 {
				least = min(least, quota/period)
			}
		}
	}
	return least
}
