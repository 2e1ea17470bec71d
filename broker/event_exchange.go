package broker

import (
	"cmp"
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/eventexchange"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/spans"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The values of Config.EventProtocol.
const eventsAsHeaders, eventsAsAnnotations = "amqp_0_9_1", "amqp_1_0"

// eventGrace is how long a stopping broker waits for its last events.
const eventGrace = time.Second

func (c Config) eventVhost() string { return cmp.Or(c.EventVhost, c.Seed.Vhost, "/") }

func (c Config) validateEvents(refuse func(flag, format string, args ...any)) {
	if p := c.EventProtocol; p != "" && p != eventsAsHeaders && p != eventsAsAnnotations {
		refuse("event-protocol", "event protocol %q: want %s or %s", p, eventsAsHeaders, eventsAsAnnotations)
	}
	if err := spans.CheckEndpoint(c.OTLPEndpoint); err != nil {
		refuse("otlp-endpoint", "%v", err)
	}
	if problem := topology.CheckVhost(&topology.Vhost{Name: cmp.Or(c.EventVhost, "/")}); problem != "" {
		refuse("event-vhost", "the vhost of events: %s", problem)
	}
}

// openEventExchange creates the switch of the events. REQUIRES: the topology's loop does not run yet.
func (b *Broker) openEventExchange() {
	create := func() *eventexchange.Exchange {
		return &eventexchange.Exchange{
			Runtime: b.runtime(), Broker: b.config.Name, Vhost: b.config.eventVhost(), AsAnnotations: b.config.EventProtocol == eventsAsAnnotations,
			MaxProperties: b.config.largestProperties(), Topology: b.metadata, Publisher: b.emitters.newPublisher("event", 0), Place: b.placeOfGroup,
		}
	}
	b.eventExchange = eventexchange.NewSwitch(create, b.metadata.SetWatching)
	b.metadata.WatchEvents(b.session, b.eventExchange.OnChanges)
	b.eventExchange.Set(b.config.EventExchange)
}

func (b *Broker) placeOfGroup(id entry.GroupID) (leader string, members []string) {
	if g := b.gateways.Get(id); g != nil {
		leader = g.Leader()
	}
	return leader, b.layout.BrokersOf(id)
}

// flushEvents waits briefly for the events of the connections that a stop has closed.
func (b *Broker) flushEvents(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, eventGrace)
	defer cancel()
	b.eventExchange.Flush(ctx)
}

// authenticateClient checks a login of any protocol but HTTP.
func (b *Broker) authenticateClient(ctx context.Context, given login.Credentials) (*login.Identity, error) {
	id, err := b.logins.Authenticate(ctx, given)
	b.eventExchange.OnLogin(given, id, err)
	return id, err
}

// ownAlarmChanged takes each new state of this broker's alarms.
func (b *Broker) ownAlarmChanged(alarm apitypes.Alarm) {
	b.cluster.Statuses.SetAlarm(alarm)
	b.eventExchange.OnAlarm(alarm)
}
