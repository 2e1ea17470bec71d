package broker

import (
	"context"
	"log/slog"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// idleTick is the tick interval of idle gateways. They tick more often if the publish timeout is short.
const idleTick = time.Second

// gatewayTicker owns the timer that drives the gateways' retries and timeouts.
type gatewayTicker struct {
	gateways       *base.Table[entry.GroupID, *gateway.Client]
	publishTimeout time.Duration
	earlyTick      wakeup // a gateway signals it when it is no longer idle
	pause          *pause.Detector
	logger         *slog.Logger
}

// run ticks the gateways until ctx ends.
func (t *gatewayTicker) run(ctx context.Context) {
	ticker := pulse.New(raftgroup.TickInterval)
	defer ticker.Stop()
	idle := max(min(idleTick, t.publishTimeout/4), raftgroup.TickInterval)
	if t.publishTimeout <= 0 {
		idle = idleTick
	}
	for {
		select {
		case <-ticker.C:
		case <-t.earlyTick:
			ticker.Next(raftgroup.TickInterval)
			continue
		case <-t.pause.Paused():
			t.logger.Warn("the broker was paused, or lost contact with all other brokers at once: it holds back deliveries until it has checked them with the groups' leaders")
		case <-ctx.Done():
			return
		}
		interval := idle
		for _, w := range t.gateways.All() {
			if !w.Tick() {
				interval = raftgroup.TickInterval
			}
		}
		ticker.Next(interval)
	}
}
