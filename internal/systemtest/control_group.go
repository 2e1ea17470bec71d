package systemtest

import (
	"context"
	"errors"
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
