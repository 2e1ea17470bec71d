package broker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// logPatience is how long the log may take for a batch before it counts as stuck.
	logPatience = 10 * time.Second
	// diskPatience is the longest that a healthy disk takes for a small write.
	diskPatience = time.Second
)

// CheckProgress returns an error if part of the broker is stuck. It checks that every group's loop
// answers before ctx ends, and that the log writes its pending entries. A hung disk is not
// reported, because restarting the broker would not help.
//
// It is meant for a watchdog that calls it every few seconds. It is not safe for concurrent use.
func (b *Broker) CheckProgress(ctx context.Context) error {
	err := b.halted(ctx)
	if err != nil && !b.diskAnswers() {
		return nil
	}
	return err
}

func (b *Broker) halted(ctx context.Context) error {
	loops := []*raftgroup.Loop{b.metadata.Loop()}
	for _, g := range b.groups.All() {
		loops = append(loops, g.Loop())
	}
	answers := make([]chan struct{}, len(loops))
	for k, l := range loops { // Ask all loops before waiting for any.
		answers[k] = make(chan struct{})
		if !l.CallUrgent(func() { close(answers[k]) }) {
			close(answers[k]) // The loop has ended: Failed reports it, or the broker is stopping.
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
	if b.log == nil {
		return nil
	}
	if since, _, waits := b.log.Pending(); waits && time.Since(since) > logPatience {
		return fmt.Errorf("the log has written nothing since %s", since.Format(time.TimeOnly))
	}
	return nil
}

// diskAnswers reports whether a small write to the data directory finishes in time. A write error
// counts as an answer. No new write starts while an earlier one hangs.
func (b *Broker) diskAnswers() bool {
	if b.diskProbe == nil || base.IsClosed(b.diskProbe) {
		done := make(chan struct{})
		if !b.spawn(func() { defer close(done); _ = touch(filepath.Join(b.config.Data, "log")) }) {
			return true
		}
		b.diskProbe = done
	}
	select {
	case <-b.diskProbe:
		return true
	case <-time.After(diskPatience):
		return false
	}
}

// touch sets a directory's time and syncs it. It needs no disk space.
func touch(dir string) error {
	now := time.Now()
	if err := os.Chtimes(dir, now, now); err != nil {
		return err
	}
	return base.SyncDirectory(dir)
}

// Condition returns a one-line status: whether the broker serves clients and publishers, and if
// not, why.
func (b *Broker) Condition() string {
	if err := b.readiness(); err != nil {
		return "clients have to wait: " + err.Error()
	}
	if reason := b.alarms.reason(); reason != "" {
		return "publishers are blocked: " + reason
	}
	return "clients are served"
}
