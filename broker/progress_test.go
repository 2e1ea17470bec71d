package broker

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/watchdog"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

func TestCheckProgressReportsStuckLoop(t *testing.T) {
	b := StartInMemory(t, 1)
	b.life.SetCluster(b.cluster) // A real start does that before any loop runs.
	directory := t.TempDir()
	l, err := log.Open(directory, log.Options{})
	testsupport.Must(t, err)
	defer l.Close()
	b.watchdog = watchdog.New(l, files.OS, directory, b.life.Spawn)
	check := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		return b.CheckProgress(ctx)
	}
	testsupport.Must(t, b.CheckProgress(t.Context()))
	halted, release := make(chan struct{}), make(chan struct{})
	b.groups.Get(1).Loop().Call(func() { close(halted); <-release })
	<-halted
	if err := check(); err == nil || !strings.Contains(err.Error(), "the loop of queues does not answer") {
		t.Errorf("CheckProgress returned %v, want an error about the stuck loop", err)
	}
	works := b.watchdog
	b.watchdog = watchdog.New(l, files.OS, directory, func(func()) bool { return true }) // This watchdog's probe of the disk never finishes.
	if err := check(); err != nil {
		t.Errorf("CheckProgress returned %v, want nil while the disk hangs", err)
	}
	b.watchdog = works
	close(release)
	if err := b.CheckProgress(t.Context()); err != nil {
		t.Error(err)
	}
}
