//go:build unix

package logins

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// eachMode calls f for a directory and all below it.
func eachMode(t *testing.T, dir string, f func(path string, mode fs.FileMode)) {
	t.Helper()
	bt.Must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			f(path, info.Mode().Perm())
		}
		return err
	}))
}

func expectPrivate(t *testing.T, dir string) {
	t.Helper()
	eachMode(t, dir, func(path string, mode fs.FileMode) {
		if mode&0o077 != 0 {
			t.Errorf("%s has the mode %#o, want it private", path, mode)
		}
	})
}

func TestADataDirectoryThatExistsBecomesPrivate(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	for range 2 { // The second start finds the files of the first, as after a copy.
		eachMode(t, data, func(path string, mode fs.FileMode) { bt.Must(t, os.Chmod(path, mode|0o055)) })
		b := bt.StartIn(t, data)
		guest := bt.NewClient(t, b)
		guest.Declare("s", amqp091.Table{"x-queue-type": "stream"})
		guest.PublishConfirmed("s", bt.Texts("m")...)
		bt.StopBroker(t, b)
		expectPrivate(t, data)
	}
}

func TestADirectoryOfOtherProgramsKeepsItsModes(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	site := filepath.Join(data, "site")
	bt.Must(t, os.Mkdir(site, 0o700))
	eachMode(t, data, func(path string, _ fs.FileMode) { bt.Must(t, os.Chmod(path, 0o755)) })
	bt.StopBroker(t, bt.StartIn(t, data))
	eachMode(t, data, func(path string, mode fs.FileMode) {
		if isTheirs := path == data || path == site; isTheirs != (mode&0o077 != 0) {
			t.Errorf("%s has the mode %#o, want only the broker's files private", path, mode)
		}
	})
}
