package streamserver

import (
	"context"
	"math"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// The answers to QuerySequence and QueryOffset have a number even if their code is a failure, and some clients
// use that number. The Java client and rstream then number their messages from 0, and the stream confirms
// and drops them as duplicates. The Java client also starts a consumer as if it had no stored offset.
//
// So these queries get a failure code only if the client's next step must fail as well. Otherwise the
// broker closes the socket, after which all clients begin again.

// maxKnownTurns bounds the names for which a turnEpochs holds an epoch.
const maxKnownTurns = 10_000

// streamName is the name of a producer or of a stored offset.
type streamName struct {
	stream entry.QueueID
	name   string
}

// toldSequence is an answer to QuerySequence.
type toldSequence struct {
	streamName
	sequence uint64
}

// ask waits for the stream's leader.
func (c *connection) ask(ctx context.Context, q *topology.Queue, name string) (info messaging.StreamInfo, err error) {
	if len(name) > maxName {
		return info, proto.PreconditionFailed
	}
	c.control.AskStream(ctx, q, name, func(answer messaging.StreamInfo) { info = answer })
	err = c.control.finish(nil)
	return info, err
}

// findToTrack returns a stream that the user may read or write.
func (c *connection) findToTrack(ctx context.Context, name string) (*topology.Queue, error) {
	q, err := c.find(ctx, name, users.Read)
	if codeOf(err) == proto.AccessRefused && c.Access().May(name, users.Write) == nil {
		return c.find(ctx, name, users.Write)
	}
	return q, err
}

// closeUnanswered ends the connection in place of an answer.
func (c *connection) closeUnanswered(err error) {
	c.Fail(amqp.ConnectionForced("the query about stream '%s' has no reliable answer: %v", c.request.Stream, err))
}

// querySequence also serves a user who may only write, because each named producer needs the answer.
func (c *connection) querySequence(ctx context.Context, r *proto.Request) error {
	var info messaging.StreamInfo
	q, err := c.findToTrack(ctx, r.Stream)
	if err == nil {
		info, err = c.ask(ctx, q, r.Text)
	}
	declared := c.hasProducer(r.Stream, r.Text)
	switch {
	case err != nil && (declared || isTemporary(err)):
		c.closeUnanswered(err)
	case err != nil:
		return err
	default:
		if !declared {
			c.told = toldSequence{streamName{q.ID, r.Text}, info.Sequence}
		}
		c.answer(proto.OK, info.Sequence)
	}
	return nil
}

func (c *connection) queryOffset(ctx context.Context, r *proto.Request) error {
	var info messaging.StreamInfo
	q, err := c.find(ctx, r.Stream, users.Read)
	if err == nil {
		info, err = c.ask(ctx, q, r.Text)
	}
	if isTemporary(err) {
		c.closeUnanswered(err)
		return nil
	}
	if err != nil {
		return err
	}
	if !info.LacksRoom { // Otherwise a store must ask again, and be refused.
		c.seenTurns.put(streamName{q.ID, r.Text}, info.Turn)
	}
	if !info.HasOffset {
		return proto.NoOffset
	}
	c.answer(proto.OK, info.Offset)
	return nil
}

func (c *connection) stats(ctx context.Context, r *proto.Request) error {
	q, err := c.find(ctx, r.Stream, users.Read)
	if err != nil {
		return err
	}
	info, err := c.ask(ctx, q, "")
	if err != nil {
		return err
	}
	if info.First == info.Next {
		info.First, info.LastChunk = math.MaxUint64, math.MaxUint64 // -1 for clients
	}
	c.answer(proto.OK, 3, "first_chunk_id", info.First, "committed_chunk_id", info.LastChunk, "last_chunk_id", info.LastChunk)
	return nil
}

// storeOffset has no answer in which it could report a refusal. So it closes the connection if no store can succeed.
func (c *connection) storeOffset(ctx context.Context, r *proto.Request) {
	if len(r.Text) > maxName {
		c.Fail(amqp.PreconditionFailed("the name of a stored offset has %d bytes, and the limit is %d", len(r.Text), maxName))
		return
	}
	q, err := c.findToTrack(ctx, r.Stream)
	if err == nil {
		c.storeIn(ctx, q, r.Text, r.Offset.Value)
		return
	}
	c.warnOnce("an offset is not stored", "stream", r.Stream, "name", r.Text, "err", err.Error())
	if codeOf(err) == proto.AccessRefused {
		c.dropStream(r.Stream)
	}
}

// storeIn stores an offset with the latest turn that the connection knows. It asks the leader about each new name.
// Without an answer it assumes the oldest turn, with which an offset can only rise.
func (c *connection) storeIn(ctx context.Context, q *topology.Queue, name string, offset uint64) {
	key := streamName{q.ID, name}
	if _, known := c.seenTurns[key]; !known {
		info, _ := c.ask(ctx, q, name)
		if info.LacksRoom {
			c.Fail(topology.NoRoomForOffset(q.Name, name, messaging.MaxStreamNames))
			return
		}
		c.seenTurns.put(key, info.Turn)
	}
	turn := messaging.KnownTurn{Epoch: c.seenTurns[key]}
	if epoch, own := c.ownTurns[key]; own {
		turn = messaging.KnownTurn{Epoch: epoch, Own: true}
	}
	c.control.StoreOffset(q, name, offset, turn)
}

// turnEpochs holds the epoch of a turn for each name.
type turnEpochs map[streamName]uint64

// put forgets any other name if there is no room.
func (t turnEpochs) put(key streamName, epoch uint64) {
	if _, known := t[key]; !known && len(t) >= maxKnownTurns {
		for other := range t {
			delete(t, other)
			break
		}
	}
	t[key] = epoch
}
