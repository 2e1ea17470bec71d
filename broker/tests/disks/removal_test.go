//go:build !windows

package disks

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestABrokerStopsIfItsDataAreDeletedOrReplaced(t *testing.T) {
	t.Parallel()
	replace := func(path string) error {
		copied := bt.CrashCopy(t, path)
		return errors.Join(os.Rename(path, path+".old"), os.Rename(copied, path))
	}
	remove := func(path string) error { // The broker may add a file meanwhile.
		return wait.Poll(t.Context(), func() error { return os.RemoveAll(path) })
	}
	for _, folder := range []string{"", "log", "log/wal", "log/checkpoints", "streams"} {
		for name, harm := range map[string]func(string) error{"deleted": remove, "replaced": replace} {
			t.Run(filepath.Join("data", folder, name), func(t *testing.T) {
				t.Parallel()
				data := filepath.Join(t.TempDir(), "data")
				bt.Must(t, os.MkdirAll(filepath.Join(data, "streams"), 0o700))
				b := start(t, data, nil)
				bt.Must(t, harm(filepath.Join(data, folder)))
				wait.For(t, "the broker to fail", func() bool { return len(b.Failed()) > 0 })
				why := (<-b.Failed()).Error()
				testsupport.ExpectText(t, "the failure", why, "deleted or replaced")
				testsupport.ExpectText(t, "the failure", why, filepath.Join(data, folder))
			})
		}
	}
}
