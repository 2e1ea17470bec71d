package messaging

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// consumerSet owns the registry of a connection's consumers, and queues their deliveries and their ends. It uses the
// outbox's lock, so that no delivery can follow its consumer's end. Safe from any goroutine.
//
// A consumer is registered twice. Groups find it by its id, until they have stopped delivering to it. The client finds it
// by its tag (channelOutput.tags), until the client cancels it.
type consumerSet struct {
	outbox   *output
	counters *counters
	client   *clientInfo
	// The field "crowd" is the broker's budget of memory for channels and consumers. A consumer takes its weight times
	// weightBytes of it. An ordinary consumer has the weight 1, and a costlier one, such as a stream's, has more.
	crowd  *budget.Budget
	weight atomic.Int64 // the sum of the weights of this connection's consumers

	byID map[queue.ConsumerID]*consumer // guarded by the outbox's lock
}

// addConsumer registers a new consumer, and gives it its share of the deliveries that may wait for the connection's
// socket.
func (cs *consumerSet) addConsumer(s *consumer) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	cs.register(s)
	s.maxUnwritten = min(max(unwrittenBudget/len(cs.byID), minUnwritten), maxUnwritten)
}

// announceConsumer tells the ClientObserver of a consumer that has started, unless it has ended already.
func (cs *consumerSet) announceConsumer(s *consumer) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	// The mark is set without an observer too, because one that begins later must learn of the consumer's end.
	s.isAnnounced = s.channel.out.tags[s.tag] == s && !declare.IsReplyQueue(s.queue.Name)
	if s.isAnnounced && s.channel.conn.isObserved() {
		s.channel.conn.service.config.Clients.OnConsumer(s.describe(), true)
	}
}

// dropTag ends a consumer in the client's view. REQUIRES: the outbox's lock is held.
func (cs *consumerSet) dropTag(ch *Channel, tag string) {
	if s := ch.out.tags[tag]; s != nil && s.isAnnounced && ch.conn.isObserved() {
		ch.conn.service.config.Clients.OnConsumer(s.describe(), false)
	}
	delete(ch.out.tags, tag)
}

// withdrawConsumer undoes addConsumer.
func (cs *consumerSet) withdrawConsumer(s *consumer) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	cs.unregister(s.id)
	delete(s.channel.out.tags, s.tag)
}

// register lists a consumer under its id and its tag. REQUIRES: the outbox's lock is held.
func (cs *consumerSet) register(s *consumer) {
	out := &s.channel.out
	if cs.byID == nil {
		cs.byID = make(map[queue.ConsumerID]*consumer)
	}
	if out.tags == nil {
		out.tags = make(map[string]*consumer)
	}
	cs.byID[s.id] = s
	out.tags[s.tag] = s
	cs.crowd.Add(s.weight() * weightBytes)
	cs.weight.Add(s.weight())
}

// unregister forgets a consumer's id, but not its tag. REQUIRES: the outbox's lock is held.
func (cs *consumerSet) unregister(id queue.ConsumerID) {
	if s := cs.byID[id]; s != nil {
		if s.stream != nil {
			s.stream.end()
		}
		delete(cs.byID, id)
		cs.crowd.Add(-s.weight() * weightBytes)
		cs.weight.Add(-s.weight())
	}
}

// consumerByID returns nil if no consumer has the id.
func (cs *consumerSet) consumerByID(id queue.ConsumerID) *consumer {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	return cs.byID[id]
}

// consumerByTag returns nil if none of the channel's consumers has the tag.
func (cs *consumerSet) consumerByTag(ch *Channel, tag string) *consumer {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	return ch.out.tags[tag]
}

// consumerOf returns the consumer with acks that serves a subscription, or nil.
func (cs *consumerSet) consumerOf(ch *Channel, of subscription) *consumer {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	for _, s := range ch.out.tags {
		if !s.noAck && s.channelQueue.subscription == of {
			return s
		}
	}
	return nil
}

func (cs *consumerSet) countConsumers() int {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	return len(cs.byID)
}

// countOn returns the number of a channel's consumers.
func (cs *consumerSet) countOn(ch *Channel) int {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	return len(ch.out.tags)
}

func (cs *consumerSet) allConsumers() []*consumer {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	return slices.Collect(maps.Values(cs.byID))
}

// ackedQueues returns the channelQueues of a channel's consumers that need acks.
func (cs *consumerSet) ackedQueues(ch *Channel) (all []*channelQueue) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	for _, s := range ch.out.tags {
		if !s.noAck {
			all = append(all, s.channelQueue)
		}
	}
	return all
}

// maxSearchedConsumers bounds the search of mayConsumeFrom, which runs under the outbox's lock whenever a client
// redeclares a queue.
const maxSearchedConsumers = 64

// mayConsumeFrom reports whether a channel has a consumer on the queue, or too many to search. In the latter case
// the caller must assume that there is one.
func (cs *consumerSet) mayConsumeFrom(ch *Channel, q entry.QueueID) bool {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	if len(ch.out.tags) > maxSearchedConsumers {
		return true
	}
	for _, s := range ch.out.tags {
		if s.queue.ID == q {
			return true
		}
	}
	return false
}

// describeConsumers appends the wanted consumers to a list. The callback must not call the outbox.
func (cs *consumerSet) describeConsumers(list []apitypes.Consumer, wanted func(*consumer) bool) []apitypes.Consumer {
	// Only the gateway knows which consumer is a queue's single active one. The gateway has a lock of its own, so it
	// is asked about these consumers after the outbox's lock is released.
	contenders := make(map[int]*consumer) // by their index in the list
	cs.outbox.Lock()
	for _, s := range cs.byID {
		if !wanted(s) {
			continue
		}
		if single, _ := s.queue.Arguments["x-single-active-consumer"].(bool); single {
			contenders[len(list)] = s
		}
		list = append(list, s.describe())
	}
	cs.outbox.Unlock()
	for i, s := range contenders {
		list[i].Active, list[i].Status = s.singleActivity()
	}
	return list
}
