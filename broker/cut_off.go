package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
)

// cutOffPatience is how long a client's method waits at a broker that has lost the majority. The
// other brokers may be back in a moment.
const cutOffPatience = 3 * time.Second

var errTooLong = fmt.Errorf("no answer within %v", gateway.CallTimeout)

// cutOff returns an error that names the unreachable brokers if this broker has no majority, and so
// can't change anything. Otherwise it returns nil.
func (b *Broker) cutOff() error {
	c := b.joined.Load()
	if c == nil || !c.LacksMajority(entry.Topology) {
		return nil
	}
	var away []string
	for _, p := range c.Peers() {
		if !p.Up {
			away = append(away, p.Name)
		}
	}
	return fmt.Errorf("%s has no majority of the brokers: it can't reach %s", b.config.Name, strings.Join(away, ", "))
}

// callContext bounds how long a client's method may wait for other brokers. Its cause says
// why it ended.
func (b *Broker) callContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, giveUp := context.WithCancelCause(ctx)
	ctx, cancel := context.WithTimeoutCause(ctx, gateway.CallTimeout, errTooLong)
	timer := time.AfterFunc(cutOffPatience, func() {
		ticker := time.NewTicker(raftgroup.TickInterval)
		defer ticker.Stop()
		for ctx.Err() == nil {
			if err := b.cutOff(); err != nil {
				giveUp(err)
			}
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
		giveUp(nil)
	}
}

// readiness returns the reason why clients have to wait, or nil if they are served.
func (b *Broker) readiness() error {
	waits := b.waits.Load()
	if err := b.cutOff(); err != nil || b.ready.Load() || waits == nil {
		return err
	}
	return errors.New(*waits)
}

// waitsFor records the reason why clients have to wait.
func (b *Broker) waitsFor(what string) { b.waits.Store(&what) }

// confirmed runs an operation that needs a majority, and retries it on timeout. The majority may
// come and go while a broker starts.
func confirmed(do func() error) error {
	for {
		if err := do(); !errors.Is(err, raftgroup.ErrPublishTimeout) {
			return err
		}
	}
}
