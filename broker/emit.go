package broker

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/spans"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/tracing"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// newPublisher returns a publisher of the broker's own messages. The kind labels the metric of its dropped messages.
// The publisher may be created early, but used only once the groups are open.
func (b *Broker) newPublisher(kind string, maxBytes int) *emit.Publisher {
	return emit.New(b.publishing(kind, maxBytes))
}

func (b *Broker) newTraces() *tracing.Service {
	return tracing.New(tracing.Config{
		Runtime: b.runtime(), Broker: b.config.Name, Metadata: b.metadata, Bodies: b.bodies, Tap: &b.tap, Publishing: b.publishing("traces", 0),
		DiskRoom: func() int64 { return b.alarms.DiskRoom() }, FreeLog: b.checkpointNow, Collector: b.newCollector(),
	})
}

func (b *Broker) newCollector() *spans.Collector {
	if b.config.OTLPEndpoint == "" {
		return nil
	}
	return spans.NewCollector(spans.Config{Endpoint: b.config.OTLPEndpoint, Logger: b.logger, OnDropped: b.droppedCounter("spans")})
}

func (b *Broker) publishing(kind string, maxBytes int) emit.Config {
	return emit.Config{
		Runtime: b.runtime(), Gateways: &b.gateways, Alarm: b.anyAlarm, MaxBytes: maxBytes,
		View:        func(f func(*topology.State)) { b.metadata.View(f) },
		AwaitUnheld: func(ctx context.Context, q entry.QueueID) error { return b.metadata.AwaitUnheld(ctx, q) },
		OnDropped:   b.droppedCounter(kind),
	}
}

// droppedCounter counts nothing in a broker that has only its groups, as in a simulation.
func (b *Broker) droppedCounter(kind string) func(n uint64) {
	if b.registry == nil {
		return func(uint64) {}
	}
	return b.registry.DroppedCounter(kind)
}
