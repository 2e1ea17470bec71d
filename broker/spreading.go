package broker

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/balance"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/internal/host/cputime"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/host/starvation"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The values of Config.QueuePlacement.
const placeByLoad, placeEvenly = "by-load", "even"

// newGauge returns a gauge for a broker. It may be used once the groups are open.
func newGauge(b *Broker) *grouping.Gauge {
	leads := func(id entry.GroupID) bool {
		g := b.gateways.Get(id)
		return g != nil && g.IsLocal()
	}
	return &grouping.Gauge{Broker: b.config.Name, Release: BuildVersion, Host: gaugedHost{b}, Groups: &b.groups, Leads: leads}
}

// startSpreading starts the jobs that move queues because of their load.
func (b *Broker) startSpreading() {
	spreader := &grouping.Spreader{
		Relocator: b.metadata.Relocator, Layout: b.layout, Assigner: b.metadata.Assigner, Gauge: newGauge(b),
		AskOthers: func(ctx context.Context) []balance.Report { return b.http.Loads(ctx, grouping.Window) },
		IsWell:    func(name string) bool { return !b.cluster.Health.IsSick(name) },
		Date:      b.clock.Date, Rest: b.config.Machine.Scale.QueueRest, Record: b.metadata.Journal.Record,
		OnMoved: func(q *topology.Queue, m balance.Move) {
			headers := amqp.Table{"from_group": int64(m.From), "to_group": int64(m.To), "reason": m.Reason}
			b.eventExchange.OnChanges([]topology.Event{{Kind: grouping.MovedKind, Vhost: q.Vhost, Name: q.Name, Object: headers}})
		},
	}
	b.life.Run(spreader.Obey)
	if b.config.QueuePlacement != placeEvenly {
		b.life.Run(spreader.Watch)
	}
}

// gaugedHost implements grouping.Host. Simulated brokers share one process, so their Machine tells what each has used.
type gaugedHost struct{ b *Broker }

func (h gaugedHost) Stored() int64   { return h.b.log.Stats().LiveBytes }
func (h gaugedHost) DiskRoom() int64 { return h.b.alarms.DiskRoom() }
func (h gaugedHost) HasAlarm() bool  { return h.b.alarms.Alarm() != "" }

func (h gaugedHost) CPUTime() time.Duration {
	if cpu := h.b.config.Machine.CPU; cpu != nil {
		return cpu.Used()
	}
	return cputime.Used()
}

func (h gaugedHost) Processors() float64 {
	if cpu := h.b.config.Machine.CPU; cpu != nil {
		return cpu.Processors()
	}
	return machine.Processors()
}

func (h gaugedHost) WatchStarvation() func() bool {
	if h.b.config.Machine.CPU != nil {
		return func() bool { return false }
	}
	return starvation.Watch()
}
