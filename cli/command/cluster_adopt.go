package command

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/localaccess"
)

// adoptPoll is how often the cluster looks for a broker that somebody else starts, and for its end.
const adoptPoll = 100 * time.Millisecond

// adopt waits until somebody else starts the broker again, and then treats that process as run
// treats its own. It can't know the exit code, because the process is not its child.
func (b *localBroker) adopt(ctx context.Context, kill <-chan struct{}, started func()) error {
	p := b.successor()
	for ; p == nil; p = b.successor() { // It looks once more after ctx has ended.
		if ctx.Err() != nil {
			return nil
		}
		_ = base.Sleep(ctx, adoptPoll)
	}
	defer p.Release()
	return b.watch(ctx, p, kill, started, func() error {
		poll := time.NewTicker(adoptPoll)
		defer poll.Stop()
		for isRunning(p) {
			select {
			case <-poll.C:
			case <-kill: // A killed process seems to run until its parent has waited for it.
				return p.Kill()
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		return errors.New("its own output says why")
	})
}

// successor returns a running process that has opened the broker's data directory since the last
// one, or nil. It tries each pid once, because the system reuses them.
func (b *localBroker) successor() *os.Process {
	access, err := localaccess.Read(b.data)
	if err != nil || access.PID <= 0 || access.PID == b.lastPID {
		return nil
	}
	b.lastPID = access.PID
	p, err := os.FindProcess(access.PID)
	if err != nil {
		return nil
	}
	if !isRunning(p) {
		_ = p.Release()
		return nil
	}
	return p
}
