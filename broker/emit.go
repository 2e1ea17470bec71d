package broker

import (
	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/spans"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/tracing"
)

// emitters creates the publishers of the broker's own messages, such as events and traces, and owns their shared settings.
type emitters struct {
	shared   emit.Config
	registry *metrics.Registry
}

// config returns a publisher's settings. The kind labels the metric of its dropped messages.
func (e *emitters) config(kind string, maxBytes int) emit.Config {
	c := e.shared
	c.MaxBytes, c.OnDropped = maxBytes, droppedCounter(e.registry, kind)
	return c
}

// newPublisher may be called early, but the publisher may be used only once the groups are open.
func (e *emitters) newPublisher(kind string, maxBytes int) *emit.Publisher {
	return emit.New(e.config(kind, maxBytes))
}

// droppedCounter counts nothing without a registry, as in a simulation.
func droppedCounter(registry *metrics.Registry, kind string) func(n uint64) {
	if registry == nil {
		return func(uint64) {}
	}
	return registry.DroppedCounter(kind)
}

func (b *Broker) newTraces() *tracing.Service {
	return tracing.New(tracing.Config{
		Runtime: b.runtime(), Broker: b.config.Name, Metadata: b.metadata, Bodies: b.bodies, Clock: b.clock, Tap: &b.tap, Publishing: b.emitters.config("traces", 0),
		DiskRoom: func() int64 { return b.alarms.DiskRoom() }, FreeLog: b.checkpointNow, Collector: b.config.newCollector(b.registry),
	})
}

// newCollector returns nil unless spans are exported.
func (c Config) newCollector(registry *metrics.Registry) *spans.Collector {
	endpoint := spans.URL(c.OTLPEndpoint, c.Logger)
	if endpoint == "" {
		return nil
	}
	return spans.NewCollector(spans.Config{Endpoint: endpoint, Logger: c.Logger, OnDropped: droppedCounter(registry, "spans")})
}
