package systemtest

import (
	"crypto/rand"
	_ "embed" // for controlGroupScript
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// controlGroupScript knows where a group can lie in each version. It is a script, because .ci/kube needs it too.
//
//go:embed control-group
var controlGroupScript string

// ControlGroup is a Linux control group that a test has made.
type ControlGroup struct {
	Dir     string
	Version int // 1 or 2
}

// NewControlGroup makes a group with one controller, such as "cpu" or "memory", and removes the group
// when the test ends. This needs root. The test must end the group's processes in a Cleanup function,
// and must register that function after this call, so that it runs before the removal.
func NewControlGroup(t testing.TB, controller string) (ControlGroup, error) {
	dir, err := runControlGroupScript("make", "test-"+rand.Text(), controller)
	if err != nil {
		return ControlGroup{}, err
	}
	t.Cleanup(func() {
		if _, err := runControlGroupScript("remove", dir); err != nil {
			t.Errorf("the control group should be empty after the test: %v", err)
		}
	})
	if _, err := os.Stat(filepath.Join(dir, "cgroup.controllers")); err == nil {
		return ControlGroup{Dir: dir, Version: 2}, nil
	}
	return ControlGroup{Dir: dir, Version: 1}, nil
}

func runControlGroupScript(arguments ...string) (output string, err error) {
	var complaints strings.Builder
	command := exec.Command("bash", append([]string{"-c", controlGroupScript, "control-group"}, arguments...)...)
	command.Stderr = &complaints
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("control-group %s: %w: %s", strings.Join(arguments, " "), err, strings.TrimSpace(complaints.String()))
	}
	return strings.TrimSpace(string(out)), nil
}

// Enter returns the beginning of a command line, which runs the rest in the group.
func (g ControlGroup) Enter() []string {
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, g.Dir}
}

// Set writes a value to one of the group's files.
func (g ControlGroup) Set(file, value string) error {
	f, err := os.OpenFile(filepath.Join(g.Dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// LimitMemory makes Linux kill a process of the group when the group needs more bytes than these. Swap doesn't help it.
func (g ControlGroup) LimitMemory(bytes int64) error {
	most := fmt.Sprint(bytes)
	limit, swap, noSwap := "memory.max", "memory.swap.max", "0"
	if g.Version == 1 {
		limit, swap, noSwap = "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", most
	}
	if err := g.Set(limit, most); err != nil {
		return err
	}
	_ = g.Set(swap, noSwap) // There may be no swap.
	return nil
}

// LimitCPU limits the group to a number of cores, such as 0.5. A group that has used its time pauses until
// the next period.
func (g ControlGroup) LimitCPU(cores float64, period time.Duration) error {
	quota := time.Duration(cores * float64(period))
	if quota < time.Millisecond {
		return fmt.Errorf("%g cores are %v in a period of %v, but Linux needs at least 1ms", cores, quota, period)
	}
	if g.Version == 2 {
		return g.Set("cpu.max", fmt.Sprintf("%d %d", quota.Microseconds(), period.Microseconds()))
	}
	return errors.Join(
		g.Set("cpu.cfs_period_us", fmt.Sprint(period.Microseconds())),
		g.Set("cpu.cfs_quota_us", fmt.Sprint(quota.Microseconds())),
	)
}

// UnlimitCPU undoes LimitCPU.
func (g ControlGroup) UnlimitCPU() error {
	if g.Version == 2 {
		return g.Set("cpu.max", "max")
	}
	return g.Set("cpu.cfs_quota_us", "-1")
}

// PreferForCPU gives the group 30 times the usual weight, so that it gets its time on a busy machine too.
func (g ControlGroup) PreferForCPU() error {
	if g.Version == 2 {
		return g.Set("cpu.weight", "3000")
	}
	return g.Set("cpu.shares", "30720")
}
