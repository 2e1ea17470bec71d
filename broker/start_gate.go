package broker

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/internal/base"
)

// startGate owns the decision to refuse clients during a slow start. Without it, clients would hang on a broker
// that waits for other brokers, instead of trying another one.
type startGate struct {
	life       *lifecycle.State
	logger     *slog.Logger
	closePorts func()
	refuseOnce sync.Once
}

// awaitOthers runs a step of the start that may wait for ever. After leaderTimeout, it refuses clients.
func (g *startGate) awaitOthers(step func() error) error {
	return g.awaitOthersFor(leaderTimeout, step)
}

// awaitOthersFor is like awaitOthers, for a step that usually takes longer.
func (g *startGate) awaitOthersFor(patience time.Duration, step func() error) error {
	refused := make(chan struct{})
	timer := time.AfterFunc(patience, func() {
		defer close(refused)
		g.refuseClients()
	})
	err := step()
	if !timer.Stop() {
		<-refused
	}
	return err
}

// watchMajority refuses clients if the majority is lost before ctx ends. The rest of the start may then wait for ever.
func (g *startGate) watchMajority(ctx context.Context) {
	for base.Sleep(ctx, leaderTimeout) == nil {
		if g.life.Partitioned() != nil {
			g.refuseClients()
		}
	}
}

// refuseClients closes the ports for messages until the broker is ready, and tells the broker's owner.
func (g *startGate) refuseClients() {
	g.refuseOnce.Do(func() {
		if why := g.life.Partitioned(); why != nil {
			g.logger.Warn("clients are refused until most brokers can be reached", "err", why)
		} else {
			g.logger.Warn("clients are refused while this broker waits", "err", g.life.Readiness())
		}
		g.closePorts()
	})
}

// refuseQuietly is like refuseClients, but logs no warning. It is for a standby, which is meant to wait.
func (g *startGate) refuseQuietly() { g.refuseOnce.Do(g.closePorts) }

// closePorts implements startGate.closePorts.
func (b *Broker) closePorts() {
	b.listeners.Refuse()
	if b.config.OnCutOff != nil {
		b.config.OnCutOff(b)
	}
}
