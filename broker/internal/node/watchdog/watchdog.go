// Package watchdog detects a stuck broker, so that its supervisor can restart it.
package watchdog

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/log"
)

const (
	// logTimeout is how long the log may take to write a batch before the log counts as stuck.
	logTimeout = 10 * time.Second
	// diskTimeout is the longest that a healthy disk takes for a small write.
	diskTimeout = time.Second
)

// Watchdog checks one broker. It is not safe for concurrent use.
type Watchdog struct {
	log       *log.Log
	files     files.System
	directory string
	spawn     func(func()) bool
	diskProbe chan struct{} // closed when the last probe, a small write to the disk, has finished
}

// New returns a watchdog for the log in the given directory. The watchdog calls the given function to
// run its disk probes in the background.
func New(l *log.Log, system files.System, directory string, spawn func(func()) bool) *Watchdog {
	return &Watchdog{log: l, files: system, directory: directory, spawn: spawn}
}

// Check returns an error if a loop doesn't answer before ctx ends, or if the log doesn't write its
// pending entries. It returns nil while the disk hangs, because a restart would not help then.
func (w *Watchdog) Check(ctx context.Context, loops ...*raftgroup.Loop) error {
	if err := w.findStuck(ctx, loops); err != nil && w.diskAnswers() {
		return err
	}
	return nil
}

func (w *Watchdog) findStuck(ctx context.Context, loops []*raftgroup.Loop) error {
	answers := make([]chan struct{}, len(loops))
	for k, l := range loops { // Ask all loops before waiting for any.
		answers[k] = make(chan struct{})
		if !l.CallUrgent(func() { close(answers[k]) }) {
			close(answers[k]) // The loop has ended. Either Broker.Failed reports its error, or the broker is stopping.
		}
	}
	for k, l := range loops {
		select {
		case <-answers[k]:
		case <-l.Done():
		case <-ctx.Done():
			return fmt.Errorf("the loop of %s does not answer", l.Name())
		}
	}
	if since, _, waits := w.log.Pending(); waits && time.Since(since) > logTimeout {
		return fmt.Errorf("the log has written nothing since %s", since.Format(time.TimeOnly))
	}
	return nil
}

// diskAnswers reports whether a small write to the data directory finishes in time. A write error
// counts as an answer. No new write starts while an earlier one hangs.
func (w *Watchdog) diskAnswers() bool {
	if w.diskProbe == nil || base.IsClosed(w.diskProbe) {
		done := make(chan struct{})
		if !w.spawn(func() { defer close(done); _ = w.touch() }) {
			return true
		}
		w.diskProbe = done
	}
	select {
	case <-w.diskProbe:
		return true
	case <-time.After(diskTimeout):
		return false
	}
}

// touch sets the directory's timestamps and syncs the directory. This needs no disk space.
func (w *Watchdog) touch() error {
	if err := w.files.Touch(w.directory, time.Now()); err != nil {
		return err
	}
	return w.files.SyncDirectory(w.directory)
}
