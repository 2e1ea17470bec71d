package queuegroup

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// sessionChannels is the leader's state for one gateway session. It holds the AMQP channels on that
// session's broker that use the group.
type sessionChannels struct {
	// gateway is the gateway's session. This field changes when the session resumes.
	gateway  *gateway.Session
	pending  []queue.Delivery // deliveries to send at the end of the loop's round
	open     map[queue.ChannelID]struct{}
	resuming channelReports // nil unless the session is resuming
	// lastPrompt is the number of the latest submission whose requeue has made messages ready before its commit.
	lastPrompt uint64
}

func (s *sessionChannels) isOpen(channel queue.ChannelID) bool {
	_, open := s.open[channel]
	return open
}

// ifOpen returns a function that calls f only if the channel is still open.
func (s *sessionChannels) ifOpen(channel queue.ChannelID, f func()) func() {
	return func() {
		if s.isOpen(channel) {
			f()
		}
	}
}

func (s *sessionChannels) sorted() []queue.ChannelID { return slices.Sorted(maps.Keys(s.open)) }

// channelsOf returns the state of a session, and creates it at the first call.
func channelsOf(from *gateway.Session) *sessionChannels {
	if from.Data() == nil {
		from.SetData(&sessionChannels{gateway: from, open: make(map[queue.ChannelID]struct{})})
	}
	return from.Data().(*sessionChannels)
}

// consumer is the leader's record of a consumer, whose client may be connected to any broker.
type consumer struct {
	queue.Consumer
	session *sessionChannels
	traffic *groupmsg.QueueTraffic
	// unwritten holds no-ack deliveries that are not yet written to the client's socket. The gateway
	// settles them after the write. Messages that are never written are requeued.
	unwritten idset.Set
	// A detached consumer gets no deliveries. Its record is kept while some of its messages are not yet written to the
	// socket.
	detached bool
	ofStream bool           // it reads a stream, so its own broker delivers: see streams.go
	turn     *groupmsg.Turn // nil unless it competes to be a stream's single active consumer
	// Each turn has a number, its epoch. The leader first commits the epoch, and then tells the consumer to start.
	// The field granted holds the epoch between those two steps, and is 0 otherwise: see turns.go.
	granted uint64
	// graceEnd is a time on the group's clock, or 0. If the consumer ends before that time, its auto-delete queue
	// waits for a new consumer instead of being deleted: see auto_delete.go.
	graceEnd int64
}

// consumers indexes the consumers of a group. Invariant: byChannel and byID hold the same
// consumers, and byChannel has no empty lists.
type consumers struct {
	byID      map[queue.ConsumerID]*consumer
	byChannel map[queue.ChannelID][]*consumer
	ofLinks   map[queue.ChannelID]bool // the open channels that belong to links
	// needDurable holds the open channels that must not get a message before its fsync: see early.go.
	needDurable map[queue.ChannelID]struct{}
	teams       teams // the consumers of streams that take turns
}

func newConsumers() *consumers {
	return &consumers{
		byID: make(map[queue.ConsumerID]*consumer), byChannel: make(map[queue.ChannelID][]*consumer),
		ofLinks: make(map[queue.ChannelID]bool), needDurable: make(map[queue.ChannelID]struct{}),
	}
}

func (s *consumers) clear() {
	clear(s.byID)
	clear(s.byChannel)
	clear(s.ofLinks)
	clear(s.needDurable)
	s.teams = teams{}
}

func (s *consumers) add(c *consumer) {
	s.byID[c.ID] = c
	s.byChannel[c.Channel] = append(s.byChannel[c.Channel], c)
}

func (s *consumers) remove(c *consumer) {
	delete(s.byID, c.ID)
	s.teams.remove(c)
	list := s.byChannel[c.Channel]
	if i := slices.Index(list, c); i >= 0 {
		list[i] = list[len(list)-1]
		list[len(list)-1] = nil
		list = list[:len(list)-1]
	}
	if len(list) == 0 {
		delete(s.byChannel, c.Channel)
	} else {
		s.byChannel[c.Channel] = list
	}
}

// removeChannel removes the consumers of a channel and returns them.
func (s *consumers) removeChannel(channel queue.ChannelID) []*consumer {
	list := s.byChannel[channel]
	delete(s.byChannel, channel)
	delete(s.ofLinks, channel)
	delete(s.needDurable, channel)
	for _, c := range list {
		delete(s.byID, c.ID)
		s.teams.remove(c)
	}
	return list
}

// forget removes a detached consumer, unless some of its messages are not yet written to the socket.
func (s *consumers) forget(c *consumer) {
	if c.detached && c.unwritten.Empty() {
		s.remove(c)
	}
}
