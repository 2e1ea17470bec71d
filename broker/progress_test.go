package broker

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/log"
)

func TestALoopThatStandsStillIsToldOf(t *testing.T) {
	b := StartInMemory(t, 1)
	b.config.Data = t.TempDir()
	check := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		return b.CheckProgress(ctx)
	}
	if err := b.CheckProgress(t.Context()); err != nil {
		t.Fatal(err)
	}
	halted, release := make(chan struct{}), make(chan struct{})
	b.groups.Get(1).Loop().Call(func() { close(halted); <-release })
	<-halted
	if err := check(); err == nil || !strings.Contains(err.Error(), "the loop of queues does not answer") {
		t.Errorf("CheckProgress returned %v, want an error about the stuck loop", err)
	}
	works := b.diskProbe
	b.diskProbe = make(chan struct{}) // Simulate a hung disk write.
	if err := check(); err != nil {
		t.Errorf("CheckProgress returned %v, want nil while the disk hangs", err)
	}
	b.diskProbe = works
	close(release)
	if err := b.CheckProgress(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestALogThatStandsStillIsToldOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := StartInMemory(t, 1)
		b.config.Data = t.TempDir()
		var err error
		if b.log, err = log.Open(b.config.Data+"/log", log.Options{}); err != nil {
			t.Fatal(err)
		}
		defer b.log.Close()
		release := make(chan struct{})
		b.log.Append(log.Append{Group: 1, HardState: &log.HardState{Term: 1}, Done: func(error) { <-release }})
		<-time.After(logPatience - time.Second)
		if err := b.CheckProgress(t.Context()); err != nil {
			t.Errorf("after %v CheckProgress returned %v, want nil", logPatience-time.Second, err)
		}
		<-time.After(2 * time.Second)
		if err := b.CheckProgress(t.Context()); err == nil || !strings.Contains(err.Error(), "the log has written nothing since") {
			t.Errorf("CheckProgress returned %v, want an error about the stuck log", err)
		}
		close(release)
		synctest.Wait()
		if err := b.CheckProgress(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
