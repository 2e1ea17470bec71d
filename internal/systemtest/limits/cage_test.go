package limits

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// cage is a control group that bounds the memory of the processes in it.
type cage struct {
	dir string // "" if control groups are unavailable; see cage.watch
	// peak is the file that reports the peak memory use.
	peak  string
	bytes int64
}

// newCage makes a control group of version 2, or of version 1.
func newCage(t *testing.T, bytes int64) *cage {
	t.Helper()
	group, err := systemtest.NewControlGroup(t, "memory")
	if err == nil {
		err = group.LimitMemory(bytes)
	}
	if err == nil {
		peak := "memory.peak"
		if group.Version == 1 {
			peak = "memory.max_usage_in_bytes"
		}
		return &cage{dir: group.Dir, peak: filepath.Join(group.Dir, peak), bytes: bytes}
	}
	if resident(os.Getpid(), "VmRSS:") == 0 {
		testsupport.Impossible(t, fmt.Sprintf("this system can neither limit nor report a process's memory: %v", err))
	}
	t.Logf("no control group, so the broker's resident size is watched: %v", err)
	return &cage{bytes: bytes}
}

// enter returns a command that runs a program inside the cage. The parameter files is the program's limit
// on open files. If that parameter is 0, the program inherits this process's limit.
func (c *cage) enter(files int) []string {
	enter := `exec "$@"`
	if _, err := exec.LookPath("setpriv"); err == nil {
		enter = `exec setpriv --pdeathsig KILL "$@"` // The program must not outlive an interrupted test.
	}
	if files > 0 {
		enter = fmt.Sprintf("ulimit -n %d && %s", files, enter)
	}
	if c.dir != "" {
		enter = `echo $$ > "$0/cgroup.procs" && ` + enter
	}
	return []string{"sh", "-c", enter, c.dir}
}

// used returns the peak memory use in MiB.
func (c *cage) used(pid int) int64 {
	if c.dir != "" {
		if text, err := os.ReadFile(c.peak); err == nil {
			n, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
			return n >> 20
		}
	}
	return resident(pid, "VmHWM:") >> 20
}

// watch kills a process that exceeds its memory limit, unless a control group enforces that limit.
func (c *cage) watch(process *launch.Process) error {
	for c.dir == "" && process.State() == nil {
		if n := resident(process.PID(), "VmRSS:"); n > c.bytes {
			process.Kill()
			return fmt.Errorf("%d MiB resident, want at most %d", n>>20, c.bytes>>20)
		}
		<-time.After(50 * time.Millisecond)
	}
	return nil
}

// resident returns a value from a process's status file in bytes, or 0 if the value is missing.
func resident(pid int, key string) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == key {
			kib, _ := strconv.ParseInt(fields[1], 10, 64)
			return kib << 10
		}
	}
	return 0
}
