package serve

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
)

// adoptPoll is the interval at which localBroker.adopt polls for a manually started broker, and then
// for that broker's exit.
const adoptPoll = 100 * time.Millisecond

// adoptProofTime is the timeout of one call to provesItself.
const adoptProofTime = 5 * time.Second

// adopt waits until the user restarts the broker manually, and then watches that process as
// localBroker.run does. adopt can't get the exit code, because the process is not a child.
func (b *localBroker) adopt(ctx context.Context, kill <-chan struct{}, started func()) error {
	p := b.successor(ctx)
	for ; p == nil; p = b.successor(ctx) { // The loop checks one last time after ctx has ended.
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
			case <-kill: // Stop polling, because a killed process still looks alive until its parent reaps it.
				return p.Kill()
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		return errors.New("its own output says why")
	})
}

// successor returns the running process that uses the broker's data directory, or nil.
func (b *localBroker) successor(ctx context.Context) *os.Process {
	access, err := localaccess.Read(b.data)
	if err != nil || access.PID <= 0 || access.Broker != b.name {
		return nil
	}
	p, err := os.FindProcess(access.PID)
	if err != nil {
		return nil
	}
	if !isRunning(p) || !provesItself(ctx, access) {
		_ = p.Release()
		return nil
	}
	return p
}

// provesItself reports whether the broker that wrote the access file still runs. The file may be
// left from a crash or a copied directory, and the pid in the file may now belong to another program.
func provesItself(ctx context.Context, access *localaccess.Access) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adoptProofTime)
	defer cancel()
	conn, err := access.Dial(ctx, "tcp", strings.TrimPrefix(access.API, "http://"))
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}
