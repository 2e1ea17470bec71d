package systemtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// ControlGroup is a Linux control group that a test has made.
type ControlGroup struct {
	Dir     string
	Version int // 1 or 2
}

// NewControlGroup makes a group with one controller, such as "cpu" or "memory", and removes the group
// when the test ends. This needs root. The test must end the group's processes in a Cleanup function,
// and must register that function after this call, so that it runs before the removal.
func NewControlGroup(t testing.TB, controller string) (ControlGroup, error) {
	parent := ControlGroup{Dir: "/sys/fs/cgroup", Version: 2}
	unified := parent.Set("cgroup.subtree_control", "+"+controller)
	if unified != nil {
		parent = ControlGroup{Dir: filepath.Join(parent.Dir, controller), Version: 1}
	}
	dir, err := os.MkdirTemp(parent.Dir, "mirrormq-test-")
	if err != nil {
		return ControlGroup{}, errors.Join(unified, err)
	}
	t.Cleanup(func() {
		// The kernel refuses the removal until every killed process has left the group.
		for range 100 {
			if err = os.Remove(dir); err == nil {
				return
			}
			_ = base.Sleep(context.Background(), 20*time.Millisecond)
		}
		t.Errorf("the control group should be empty after the test: %v", err)
	})
	return ControlGroup{Dir: dir, Version: parent.Version}, nil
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
