package operations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/queue"
)

// Offsets owns the requests that read or change a stream's stored offsets, or remove its oldest messages.
type Offsets struct {
	access *queueAccess
	store  *backlog.Store // set by Source.Open
}

// readableStream returns a stream that the user may read, and the gateway to its leader.
func (o *Offsets) readableStream(ctx context.Context, user *login.Identity, name apitypes.QueueName) (*topology.Queue, *gateway.Client, error) {
	q, err := o.access.readable(ctx, user, name.Vhost, name.Name)
	if err != nil {
		return nil, nil, err
	}
	if !q.IsStream() {
		return nil, nil, apitypes.Invalid("queue '%s' in vhost '%s' is not a stream", q.Name, q.Vhost)
	}
	group := o.store.Gateways.Get(q.Group)
	if group == nil {
		return nil, nil, o.access.messagesError(backlog.ErrNotHere)
	}
	return q, group, nil
}

// streamID returns a string, because JavaScript would round a large number.
func streamID(q *topology.Queue) string { return fmt.Sprint(uint64(q.ID)) }

// streamError turns a gateway's error into one of the API.
func streamError(err error) error {
	if errors.Is(err, queue.ErrNoQueue) {
		return apitypes.ErrNotFound
	}
	return err
}

// StoredOffsets implements httpserver.Offsets.
func (o *Offsets) StoredOffsets(ctx context.Context, user *login.Identity, stream apitypes.QueueName) (apitypes.StoredOffsets, error) {
	q, group, err := o.readableStream(ctx, user, stream)
	if err != nil {
		return apitypes.StoredOffsets{}, err
	}
	info, names, err := group.Requests.StreamNames(ctx, q.ID)
	all := apitypes.StoredOffsets{First: info.First, Next: info.Next, Offsets: []apitypes.StoredOffset{}, Producers: []apitypes.StoredSequence{}}
	all.StreamID, all.Jumps = streamID(q), info.Jumps
	for _, n := range names {
		if n.Producer {
			all.Producers = append(all.Producers, apitypes.StoredSequence{Name: n.Name, Sequence: n.Value})
		} else {
			all.Offsets = append(all.Offsets, all.Describe(n.Name, n.Value))
		}
	}
	return all, streamError(err)
}

// OffsetAt implements httpserver.Offsets.
func (o *Offsets) OffsetAt(ctx context.Context, user *login.Identity, stream apitypes.QueueName, at time.Time) (uint64, error) {
	q, group, err := o.readableStream(ctx, user, stream)
	if err != nil {
		return 0, err
	}
	info, err := group.Stream(ctx, q.ID, "")
	if err != nil {
		return 0, streamError(err)
	}
	from, since, err := group.SearchStream(ctx, q.ID, max(at.UnixMilli(), 1))
	from = max(from, info.First)
	for reader := o.store.Bodies.StreamReader(q.Group, q.ID, from, since); err == nil && from < info.Next; from = max(from, reader.End()) {
		var run []byte
		if err = reader.Await(ctx); err == nil {
			run, err = reader.Read(ctx, nil)
		}
		if len(run) > 0 {
			return max(from, chunks.Chunk(run).First()), nil
		}
	}
	return info.Next, streamError(err)
}

// streamChange is a stream that an operator is about to change.
type streamChange struct {
	queue.StreamInfo
	id     entry.QueueID
	group  *gateway.Client
	noRoom error // the refusal of a new name
}

// beginChange describes a stream, and what it knows about a name. For id, see apitypes.OffsetRequest.
func (o *Offsets) beginChange(ctx context.Context, user *login.Identity, stream apitypes.QueueName, id, name string) (streamChange, error) {
	q, group, err := o.readableStream(ctx, user, stream)
	switch {
	case err != nil:
		return streamChange{}, err
	case id != "" && id != streamID(q):
		return streamChange{}, apitypes.Refused("stream '%s' was deleted and declared again meanwhile, so nothing was changed", q.Name)
	case len(name) > queue.MaxStreamName:
		return streamChange{}, apitypes.Invalid("the name has %d bytes, and the limit is %d", len(name), queue.MaxStreamName)
	}
	info, err := group.Stream(ctx, q.ID, name)
	noRoom := apitypes.Refused("%s", topology.NoRoomForOffset(q.Name, name, queue.MaxStreamNames).Text)
	return streamChange{info, q.ID, group, noRoom}, streamError(err)
}

func (c *streamChange) submit(ctx context.Context, ops []byte) error {
	outcome, err := c.group.SubmitAndWait(ctx, ops)
	switch {
	case err != nil || len(outcome.Ops) == 0:
		return err
	case outcome.Ops[0].Code == queue.Full:
		return c.noRoom
	}
	return apitypes.ErrNotFound
}

// ChangeOffset implements httpserver.Offsets.
func (o *Offsets) ChangeOffset(ctx context.Context, user *login.Identity, stream apitypes.QueueName, name string, to apitypes.OffsetRequest, fence bool) (existed bool, _ error) {
	c, err := o.beginChange(ctx, user, stream, to.StreamID, name)
	offset, last := to.Offset, int64(c.Next)-1
	if !fence {
		last = max(last, 0) // RabbitMQ's reset_offset stores 0, even in an empty stream.
	}
	switch {
	case err != nil:
		return false, err
	case offset == nil && !c.HasOffset:
		return false, apitypes.NotFound("stream '%s' has no offset under the name '%s'", stream.Name, name)
	case c.LacksRoom:
		return false, c.noRoom
	case offset != nil && (*offset < -1 || *offset > last):
		return false, apitypes.Invalid("offset %d: want the last handled message, from -1 to %d", *offset, last)
	}
	ops := raftgroup.TakeOps()
	if fence {
		ops = queue.AppendBeginTurn(ops, c.id, name)
	}
	if offset == nil {
		ops = queue.AppendDeleteOffset(ops, c.id, name)
	} else {
		ops = queue.AppendStoreOffset(ops, c.id, name, uint64(*offset))
	}
	return c.HasOffset, c.submit(ctx, ops)
}

// CutStream implements httpserver.Offsets. Unlike a purge, it needs the right to configure: a stream's reader
// can't take messages away from others in any other way.
func (o *Offsets) CutStream(ctx context.Context, user *login.Identity, stream apitypes.QueueName, id string, offset uint64, preview bool) error {
	question := login.Question{Vhost: stream.Vhost, Action: users.Configure, Kind: topology.QueueKind, Name: stream.Name}
	if err := checkRight(ctx, user, question); err != nil {
		return err
	}
	c, err := o.beginChange(ctx, user, stream, id, "")
	switch {
	case err != nil:
		return err
	case offset > c.Next:
		return apitypes.Invalid("offset %d: want at most %d, the stream's next offset", offset, c.Next)
	case preview:
		return nil
	}
	return c.submit(ctx, queue.AppendCutStream(raftgroup.TakeOps(), c.id, offset))
}
