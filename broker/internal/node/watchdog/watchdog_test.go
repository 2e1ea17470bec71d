package watchdog

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/log"
)

func TestAStuckLogIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directory := t.TempDir()
		l, err := log.Open(directory, log.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		w := New(l, files.OS, directory, func(f func()) bool { go f(); return true })
		release := make(chan struct{})
		l.Append(log.Append{Group: 1, HardState: &log.HardState{Term: 1}, Done: func(error) { <-release }})
		<-time.After(logTimeout - time.Second)
		if err := w.Check(t.Context()); err != nil {
			t.Errorf("after %v Check returned %v, want nil", logTimeout-time.Second, err)
		}
		<-time.After(2 * time.Second)
		if err := w.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "the log has written nothing since") {
			t.Errorf("Check returned %v, want an error about the stuck log", err)
		}
		close(release)
		synctest.Wait()
		if err := w.Check(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
