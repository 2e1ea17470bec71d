package messaging

import (
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// This file describes connections, channels and consumers for the HTTP API.

// ListConnections returns all open connections.
func (s *Service) ListConnections() []apitypes.Connection {
	connections := s.connections.list()
	list := make([]apitypes.Connection, 0, len(connections))
	for _, c := range connections {
		if c.State() == Running || !c.hidesClosing {
			list = append(list, describeConnection(c))
		}
	}
	return list
}

func describeConnection(c *Connection) apitypes.Connection {
	d := apitypes.Connection{
		Name: c.name, Vhost: c.vhost, User: c.user, State: string(c.BlockState()), Node: c.service.config.Name, Type: "network",
		ConnectedAt: c.started.UnixMilli(), Timeout: int64(c.heartbeat.Seconds()), ClientProperties: c.properties,
	}
	if c.State() != Running {
		d.State = "closing"
	}
	for _, ch := range c.channels.all() {
		if ch.state.Load() != channelClosed {
			d.Channels++
		}
	}
	d.BytesIn, d.BytesOut = c.peer.Traffic()
	local, remote := c.peer.Addresses()
	d.Host, d.Port = hostPort(local)
	d.PeerHost, d.PeerPort = hostPort(remote)
	c.peer.Describe(&d)
	return d
}

func hostPort(address net.Addr) (string, int) {
	if tcp, ok := address.(*net.TCPAddr); ok {
		return tcp.IP.String(), tcp.Port
	}
	return address.String(), 0
}

// ConnectionNames maps the ids of the open connections to their names. Exclusive queues record
// their owners by id.
func (s *Service) ConnectionNames() map[string]string {
	names := make(map[string]string)
	for _, c := range s.connections.unsorted() {
		names[c.id] = c.name
	}
	return names
}

// ListChannels returns the open channels of all connections.
func (s *Service) ListChannels() []apitypes.Channel {
	var list []apitypes.Channel
	for _, c := range s.connections.list() {
		for _, ch := range c.channels.open() {
			list = append(list, ch.describe())
		}
	}
	return list
}

// BreakDownChannels is like ListChannels, and also sets each channel's Breakdown.
func (s *Service) BreakDownChannels() []apitypes.Channel {
	var list []apitypes.Channel
	for _, c := range s.connections.list() {
		for _, ch := range c.channels.open() {
			d := ch.describe()
			counts, parts := c.counters.breakdownOf(ch)
			d.Counters, d.Breakdown = counts, &parts
			list = append(list, d)
		}
	}
	return list
}

// details returns the names of the channel and of its connection.
func (ch *Channel) details() apitypes.ChannelDetails {
	c := ch.conn
	_, remote := c.peer.Addresses()
	host, port := hostPort(remote)
	given, _ := c.properties["connection_name"].(string)
	return apitypes.ChannelDetails{
		Name: fmt.Sprintf("%s (%d)", c.name, ch.number), Number: int(ch.number), Node: c.service.config.Name, User: c.user,
		ConnectionName: c.name, UserName: strings.ToValidUTF8(given, "\uFFFD"), PeerHost: host, PeerPort: port,
	}
}

func (ch *Channel) describe() apitypes.Channel {
	c, id, mode := ch.conn, ch.details(), ch.Publisher.mode.Load()
	d := apitypes.Channel{
		Name: id.Name, Number: id.Number, Node: id.Node, Vhost: c.vhost, User: c.user, State: "running",
		Connection: apitypes.ConnectionDetails{Name: c.name, PeerHost: id.PeerHost, PeerPort: id.PeerPort, UserName: id.UserName},
		Confirm:    mode == modeConfirm, Transactional: mode == modeTx,
		Prefetch: ch.prefetch.perConsumer.Load(), GlobalPrefetch: ch.prefetch.global.Load(), Unacked: uint64(ch.unacked.len()),
	}
	d.Uncommitted, d.AcksPending = uint64(ch.transactions.uncommitted.publishes.Load()), uint64(ch.transactions.uncommitted.settlements.Load())
	var answered uint64
	d.Counters, d.Consumers, answered = c.counters.figuresOf(ch)
	// Read the count of publishes last, so that it is never smaller than the count of confirms.
	d.Unconfirmed = ch.Publisher.confirms.published.Load() - answered
	return d
}

// ConsumersOf returns the consumers of a queue that are connected to this broker. O(all
// consumers).
func (s *Service) ConsumersOf(q entry.QueueID) []apitypes.Consumer {
	return s.listConsumers(func(s *consumer) bool { return s.queue.ID == q })
}

// HoldersOf returns the channels that have unacked messages of a queue. O(all their unacked messages).
func (s *Service) HoldersOf(q entry.QueueID) (list []apitypes.Holder) {
	for _, c := range s.connections.list() {
		for _, ch := range c.channels.open() {
			if n, since := ch.unacked.of(q); n > 0 {
				list = append(list, apitypes.Holder{Channel: ch.details(), Messages: n, Age: max(time.Since(time.Unix(0, since)), 0).Milliseconds()})
			}
		}
	}
	return list
}

// ListConsumers returns all consumers connected to this broker, except direct reply-to consumers.
func (s *Service) ListConsumers() []apitypes.Consumer {
	return s.listConsumers(func(s *consumer) bool { return !declare.IsReplyQueue(s.queue.Name) })
}

func (s *Service) listConsumers(wanted func(*consumer) bool) (list []apitypes.Consumer) {
	for _, c := range s.connections.list() {
		list = c.consumers.describeConsumers(list, wanted)
	}
	return list
}

func (s *consumer) describe() apitypes.Consumer {
	active, status := s.activity()
	return apitypes.Consumer{
		Tag: s.tag, AckRequired: !s.noAck, Active: active, Status: status, Exclusive: s.exclusive, Prefetch: s.prefetch, Arguments: s.arguments,
		Timeout: int(s.timeout().Milliseconds()),
		Channel: s.channel.details(), Queue: apitypes.QueueName{Vhost: s.queue.Vhost, Name: s.queue.Name},
	}
}

// singleActivity reports whether the consumer is its queue's single active consumer, and gives RabbitMQ's word for
// that state. It takes the gateway's lock. So describe, which runs under the outbox's lock, doesn't call it, and
// consumerSet.describeConsumers puts the result into the description afterwards.
func (s *consumer) singleActivity() (active bool, status string) {
	if queue.IsActive(s.channelQueue.buffer.group.Precedence(s.id)) {
		return true, "single_active"
	}
	return false, "waiting"
}

// Count fills in the totals that come from the broker's connections.
func (s *Service) Count(t *figures.Totals) {
	n := &s.counts
	t.ConnectionsOpened, t.ConnectionsClosed = n.opened.Load(), n.closed.Load()
	t.ChannelsOpened, t.ChannelsClosed = n.channelsOpened.Load(), n.channelsClosed.Load()
	t.Budgets = s.held.Figures()
	t.QueuesDeclared = s.declaring.QueuesDeclared.Load()
	t.ExchangeTypes, t.Replayed = s.routing.Types.Read(), s.declaring.Replayed.Load()
	t.ReplayPauses = s.replays.Paused().Seconds()
	t.SlowSubscribers, t.SlowMessages = n.slowSubscribers.Load(), n.slowMessages.Load()
	// If a connection ends after the next line, it is still counted only once, as an open connection.
	open, ended := s.connections.counted()
	t.Connections, t.Counters, t.Published = len(open), ended.Counters, ended.Published
	t.BytesIn, t.BytesOut = ended.received, ended.sent
	for _, c := range open {
		sum := c.counters.totals()
		t.Counters.Add(&sum.counts)
		t.Published.Add(&sum.published)
		received, sent := c.peer.Traffic()
		t.BytesIn, t.BytesOut = t.BytesIn+received, t.BytesOut+sent
		t.Channels += c.channels.countOpen()
		t.Consumers += c.consumers.countConsumers()
	}
}

// CountExchanges fills in the exchanges' publish counts: see routing.Broker.CountExchanges.
func (s *Service) CountExchanges(exchanges []apitypes.Exchange) { s.routing.CountExchanges(exchanges) }
