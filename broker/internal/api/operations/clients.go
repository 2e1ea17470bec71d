package operations

import (
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func (s *Source) Route(vhost, exchange, key string, headers map[string]any) (names []string, err error) {
	table := amqp.Table(maps.Clone(headers))
	more, _, err := queueargs.TakeKeys(table)
	if err != nil {
		return nil, err
	}
	s.View(func(state *topology.State) {
		queues, _ := state.Route(vhost, []byte(exchange), []byte(key), func() amqp.Table { return table }, nil, more...)
		for _, q := range messaging.WithoutHiddenQueues(queues) {
			names = append(names, q.Name)
		}
	})
	slices.Sort(names)
	return names, nil
}

func (s *Source) Totals(queues []apitypes.Queue) figures.Totals {
	totals := figures.Totals{}
	if !s.hasServer.Load() { // Don't check Life.Ready here: a broker that is stopping still reports its totals.
		return totals
	}
	for i := range queues {
		q := &queues[i]
		totals.MessagesReady += q.Backlog()
		totals.MessagesUnacked += q.Unacked
		totals.MessagesDelayed += q.Delayed
		totals.MessagesBytes += q.Bytes
	}
	totals.Queues = len(queues)
	s.View(func(state *topology.State) {
		totals.Vhosts, totals.Exchanges, totals.Bindings = state.Count()
	})
	s.messaging.Count(&totals)
	totals.Budgets = append(totals.Budgets, s.Budgets()...)
	totals.MQTT = s.servers.MQTT.Figures()
	totals.QueuesCreated, totals.QueuesDeleted = s.Counters.QueuesCreated.Load(), s.Counters.QueuesDeleted.Load()
	totals.Duplicates, totals.TooOld = s.Counters.Duplicates.Load(), s.Counters.TooOld.Load()
	totals.Events, totals.Deaths = s.Counters.Events()
	return totals
}

func (s *Source) VhostCounters() map[string]figures.Counters {
	if !s.hasServer.Load() {
		return nil
	}
	return s.messaging.VhostCounters()
}

func (s *Source) ClientCases(now time.Time) apitypes.ClientCases {
	if !s.Life.Ready() {
		return nil
	}
	cases := s.messaging.ClientCases(now)
	cases[apitypes.ReasonDamaged] = damageCases(s)
	cases[apitypes.ReasonReaderBehind] = s.readersBehind()
	cases[apitypes.ReasonUnroutable] = slices.DeleteFunc(cases[apitypes.ReasonUnroutable], s.isCured)
	return cases
}

// isCured reports whether the exchange of unroutable messages is deleted, or routes their key by now.
// If the key does not decide the route, only time can tell.
func (s *Source) isCured(c apitypes.Case) bool {
	return read(s, func(state *topology.State) bool {
		queues, varies, err := state.RouteMessage(c.Vhost, []byte(*c.Exchange), topology.Message{Key: []byte(*c.RoutingKey)}, nil)
		return err != nil || (len(queues) > 0 && !varies)
	})
}

func (s *Source) Connections() []apitypes.Connection {
	if !s.hasServer.Load() {
		return nil
	}
	return s.messaging.ListConnections()
}

func (s *Source) Channels() []apitypes.Channel {
	if !s.hasServer.Load() {
		return nil
	}
	return s.messaging.ListChannels()
}

func (s *Source) BrokenDownChannels() []apitypes.Channel {
	if !s.hasServer.Load() {
		return nil
	}
	return s.messaging.BreakDownChannels()
}

func (s *Source) Consumers() []apitypes.Consumer {
	if !s.hasServer.Load() {
		return nil
	}
	return s.messaging.ListConsumers()
}

// takesClients returns why the broker takes no new client, or nil.
func (s *Source) takesClients() error {
	if err := s.Serving(); err != nil {
		return err
	}
	if s.Clients() == apitypes.ClientsStopped {
		return errClientsStopped
	}
	return nil
}

// Connect opens an in-process AMQP connection for a link.
func (s *Source) Connect(client net.Addr, owner string) (net.Conn, error) {
	if err := s.takesClients(); err != nil {
		return nil, err
	}
	id, err := s.Logins.Owner(owner)
	if err != nil {
		return nil, err
	}
	linkEnd, serverEnd := s.Network.Pipe()
	s.servers.AMQP.StartInProcess(serverEnd, client, id)
	return linkEnd, nil
}

func (s *Source) AsClient(ctx context.Context, login inprocess.Login, do func(*inprocess.Client) error) error {
	if err := s.takesClients(); err != nil {
		return err
	}
	const contentHead = 12 // the bytes before the properties in a content header frame
	login.MaxProperties = s.FrameMax - contentHead
	return inprocess.Run(ctx, s.messaging, login, do)
}

func (s *Source) CloseConnection(name, reason string) error {
	if !s.hasServer.Load() || !s.messaging.CloseConnection(name, reason) {
		return apitypes.ErrNotFound
	}
	return nil
}
