package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// quota counts one connection and its channels toward the limits of its vhost, its user and the broker. Only the
// reader may add or remove the connection. The other methods are safe from any goroutine.
type quota struct {
	service   *Service
	client    *clientInfo
	channels  *channelSet
	consumers *consumerSet

	removed bool // the connection no longer counts
}

// addConnection counts a new connection for its vhost and user, or returns an error if a limit is reached.
func (q *quota) addConnection() *amqp.Error {
	return q.changeUse(1, 0, func(l limited) *amqp.Error {
		if limit, ok := l.ofVhost.Of(topology.MaxConnections); ok && q.service.use(l.vhost).Connections >= limit {
			return topology.VhostLimitReached(q.client.vhost, q.client.user, limit)
		}
		if limit, ok := l.ofUser.Of(topology.MaxConnections); ok && q.service.use(l.user).Connections >= limit {
			return topology.UserLimitReached(q.client.user, limit)
		}
		return nil
	})
}

// undoAddConnection stops counting the connection for its vhost and user.
func (q *quota) undoAddConnection() { q.changeUse(-1, 0, noLimit) }

// removeConnection stops counting a connection toward the limits of the broker, the vhost and the user. Later calls
// do nothing. REQUIRES: connections.add has accepted the connection.
func (q *quota) removeConnection() {
	if !q.removed {
		q.removed = true
		q.service.connections.removeClient(q.client)
		q.undoAddConnection()
	}
}

// addChannel counts a new channel, or returns an error if a limit is reached.
func (q *quota) addChannel() *amqp.Error {
	if refusal := q.checkCrowded(); refusal != nil {
		return refusal
	}
	return q.changeUse(0, 1, func(l limited) *amqp.Error {
		if limit, ok := l.ofUser.Of(topology.MaxChannels); ok && q.service.use(l.user).Channels >= limit {
			return topology.ChannelLimitReached(q.client.user, limit)
		}
		return nil
	})
}

// removeChannel undoes addChannel.
func (q *quota) removeChannel() { q.changeUse(0, -1, noLimit) }

// An alarm doesn't stop consumers, because they free the memory of messages. But channels and consumers take memory too, so
// they have a budget. A broker that has used it up is crowded. If it then refused everyone, one greedy client could lock the
// others out. So it refuses only the connections that have their share already: see checkCrowded.
const (
	crowdedTotal = 1 << 16 // the largest budget during a memory alarm
	crowdedShare = 8       // so many channels and consumers always fit into a connection's share
	weightBytes  = 768     // the memory of one channel or consumer, roughly
)

// Some consumers count as several. A stream's consumer has a goroutine, and an exclusive queue exists only for its consumer.
const streamWeight, exclusiveWeight = 16, 8

func (s *consumer) weight() int64 {
	switch {
	case s.stream != nil:
		return streamWeight
	case s.queue.Exclusive:
		return exclusiveWeight
	}
	return 1
}

// crowd and crowdBudget return the use and the limit of the budget for channels and consumers, as numbers of
// channels.
func (s *Service) crowd() int64       { return s.held.Consumers.Used() / weightBytes }
func (s *Service) crowdBudget() int64 { return s.held.Consumers.Limit / weightBytes }

// checkCrowded returns an error if the connection may add neither a channel nor a consumer. That happens only at a
// crowded broker, and each connection may still have crowdedShare of them there. Without a memory alarm, a connection
// may have more: its share is then a quarter of the budget, divided by the number of connections. For example, with a
// budget of 40,000 and 100 connections, each connection may have 100.
func (q *quota) checkCrowded() *amqp.Error {
	s := q.service
	budget, hasAlarm := s.crowdBudget(), s.memoryAlarm.Load()
	if hasAlarm {
		budget = min(budget, crowdedTotal)
	}
	if s.crowd() < budget {
		return nil
	}
	channels := q.channels.countOpen()
	if channels+q.consumers.countConsumers() < crowdedShare {
		return nil
	}
	connections, _ := s.Connections()
	ifAllWereAlike := (int64(channels) + q.consumers.weight.Load()) * int64(connections)
	if !hasAlarm && ifAllWereAlike < budget/4 {
		return nil
	}
	return amqp.ResourceError(
		"low on memory: the broker has %d or more channels and consumers, if a stream's consumer counts as %d and an exclusive queue's as %d",
		budget, streamWeight, exclusiveWeight)
}

// limited holds a connection's vhost and user, and their limits.
type limited struct {
	vhost, user     topology.LimitOf
	ofVhost, ofUser topology.Limits
}

func (q *quota) limited() (l limited) {
	l.vhost, l.user = topology.LimitOf{Name: q.client.vhost}, topology.LimitOf{User: true, Name: q.client.user}
	q.service.metadata.View(func(s *topology.State) { l.ofVhost, l.ofUser = s.Limits().Of(l.vhost), s.Limits().Of(l.user) })
	return l
}

// changeUse adjusts the counts of the connection's vhost and user, unless the callback returns an
// error.
func (q *quota) changeUse(connections, channels int, check func(limited) *amqp.Error) *amqp.Error {
	// The broker's own connections are exempt from the limits of users and vhosts.
	if q.client.inProcess {
		return nil
	}
	l, s := q.limited(), q.service
	s.usage.mu.Lock()
	defer s.usage.mu.Unlock()
	if refusal := check(l); refusal != nil {
		return refusal
	}
	s.usage.add(l.vhost, connections, channels)
	s.usage.add(l.user, connections, channels)
	s.reportUsage(l)
	return nil
}

func noLimit(limited) *amqp.Error { return nil }
