package messaging

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the requests that only the stream protocol makes. Other protocols publish to a stream as
// to any queue. A stream never changes its group.

// FindStream returns a stream on which the user has the given permission. Another kind of queue counts as
// missing. The caller must catch up before it tells the client that the stream is missing.
func (ch *Channel) FindStream(name string, action users.Action) (*topology.Queue, error) {
	if err := ch.conn.AwaitCurrent(); err != nil {
		return nil, err
	}
	return ch.FindStreamAgain(name, action)
}

// FindStreamAgain is like FindStream, for the check of each publish. It never waits for other brokers. On a sick broker
// that would cost a round trip for each frame, and a failure would leave a gap in a named producer's ids.
func (ch *Channel) FindStreamAgain(name string, action users.Action) (*topology.Queue, error) {
	return ch.asStream(ch.Declarer.KnownQueueFor(name, action))
}

func (ch *Channel) asStream(q *topology.Queue, err error) (*topology.Queue, error) {
	switch {
	case err != nil:
		return nil, err
	case !q.IsStream():
		return nil, topology.NoSuchQueue(q.Vhost, q.Name)
	case ch.conn.submitter.buffer(q.Group) == nil:
		return nil, notHere(q)
	}
	return q, nil
}

// CatchUp starts a request that ends once this broker knows all changes of the topology so far. The request runs on
// another goroutine, and Channel.Await waits for its end.
func (ch *Channel) CatchUp(ctx context.Context) {
	s := ch.conn.service
	ch.run(ctx, func(ctx context.Context) error {
		if !s.reachesMajority(ctx, entry.Topology) {
			return amqp.InternalError("%s has no majority of the brokers", s.config.Name)
		}
		return s.config.CatchUp(ctx)
	})
}

// StreamProducer is a publisher of the stream protocol. A named producer has a claim: a random number with which it
// has taken over its name at the stream. The stream refuses publishes with an earlier claim to that name.
type StreamProducer struct {
	Name  string // "" for no deduplication; at most queue.MaxStreamName bytes
	claim uint64 // 0 if the producer has none: see queue.AppendClaimProducer
}

// DeclareProducer prepares a producer for a stream that FindStream has returned. A named one replaces all
// earlier producers of its name. The request fails if the stream has no leader.
func (ch *Channel) DeclareProducer(ctx context.Context, q *topology.Queue, p *StreamProducer) {
	s, group := ch.conn.service, ch.conn.submitter.buffer(q.Group).group
	ch.run(ctx, func(ctx context.Context) error {
		if !s.reachesMajority(ctx, q.Group) {
			return s.noMajority(q)
		}
		if p.Name == "" {
			return nil
		}
		p.claim = rand.Uint64() | 1 // A claim is never 0.
		_, err := group.SubmitAndWait(ctx, queue.AppendClaimProducer(raftgroup.TakeOps(), q.ID, p.Name, p.claim))
		return err
	})
}

// AppendToStream publishes entries to a stream that FindStream has returned. An entry is one message or a batch of
// them, not an entry of the log. The entries count as one publish, which is nacked if the stream is deleted or the
// producer is replaced.
//
// If the producer has a name, the stream ignores, and confirms, each entry whose id is not above that producer's
// highest. Such a publish therefore never times out. If it did, a later publish could be stored first and raise the
// highest id, and the stream would then ignore the client's retry as a duplicate. The method keeps none of its
// arguments.
//
// REQUIRES: the channel has confirms.
func (p *Publisher) AppendToStream(q *topology.Queue, producer StreamProducer, entries []chunks.Published) {
	c, size, messages := p.parts, 0, uint64(0)
	c.alarm.expectPublish()
	for i := range entries {
		size += len(entries[i].Entry)
		messages += uint64(entries[i].Entry.Records())
	}
	c.tally.appended(p.counts, messages, uint64(size))
	b := c.submitter.buffer(q.Group)
	quorums := c.broker.quorums.Load()
	quorum := quorums.OfQueue(q)
	if producer.claim != 0 {
		quorum = quorums.OfNamedProducer(q) // The confirm must wait for the commit, which may refuse a replaced producer.
	}
	b.useQuorum(quorum)
	// A filter value is a label by which consumers can select an entry. Of the two ops, only AppendClaimedToStream
	// stores such values. So a producer without a name uses that op too, with the claim 0, if an entry has a filter
	// value.
	needsClaimedOp := producer.claim != 0 || (producer.Name == "" && hasValue(entries))
	if !needsClaimedOp {
		b.addOp(func(ops []byte) []byte { return queue.AppendToStream(ops, q.ID, producer.Name, entries) })
	} else {
		b.addOp(func(ops []byte) []byte {
			return queue.AppendClaimedToStream(ops, q.ID, producer.Name, producer.claim, entries)
		})
	}
	tag := p.nextTag()
	if p.tracer.isTapped() {
		p.tracer.traceAppend(q, tag, entries)
	}
	// The publish counts as mandatory, so that it is nacked if the stream is gone.
	b.confirmTo(&p.confirms, nil, tag, true, nil)
	b.patient = b.patient || producer.Name != "" // A named producer's publish must not time out.
	b.flushIfFull()
}

func hasValue(entries []chunks.Published) bool {
	return slices.ContainsFunc(entries, func(p chunks.Published) bool { return len(p.Value) > 0 })
}

// MaxStreamNames is the most names under which a stream stores offsets.
const MaxStreamNames = queue.MaxStreamNames

// StoreOffset stores an offset under a name, in a stream that FindStream has returned. There is no answer. The
// argument "turn" is the latest turn that the sender knows, so that the stream can ignore the offset of a replaced
// consumer. REQUIRES: the name has at most queue.MaxStreamName bytes.
func (ch *Channel) StoreOffset(q *topology.Queue, name string, offset uint64, turn KnownTurn) {
	b := ch.conn.submitter.buffer(q.Group)
	b.addOp(func(ops []byte) []byte { return queue.AppendStoreInTurn(ops, q.ID, name, offset, turn) })
	b.flushIfFull()
}

// addOp appends an op that the buffer counts like a publish, so that each confirm keeps the right index among the
// ops.
func (b *groupBuffer) addOp(encode Encode) {
	if b.ops == nil {
		b.ops = raftgroup.TakeOps()
	}
	b.ops = encode(b.ops)
	b.published++
	b.markDirty()
}

// AskStream describes a stream that FindStream has returned, with what the stream has stored under the name of a
// producer or a consumer. The answer reflects the connection's earlier requests.
func (ch *Channel) AskStream(ctx context.Context, q *topology.Queue, name string, answer func(queue.StreamInfo)) {
	s, group := ch.conn.service, ch.conn.submitter.buffer(q.Group).group
	ch.run(ctx, func(ctx context.Context) error {
		if !s.reachesMajority(ctx, q.Group) {
			return s.noMajority(q)
		}
		info, err := group.Stream(ctx, q.ID, name)
		if err == nil {
			answer(info)
		}
		return declare.OrNoSuchQueue(err, q)
	})
}
