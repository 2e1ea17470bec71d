package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// CallTimeout bounds how long a client's method, or a broker, waits for the topology or
// a queue.
const CallTimeout = 30 * time.Second

var (
	// ErrNotEmpty and ErrInUse refuse to delete a queue.
	ErrNotEmpty = errors.New("broker: the queue is not empty")
	ErrInUse    = errors.New("broker: the queue is in use")
)

// RemoteError is an error that another broker reported.
type RemoteError string

func (e RemoteError) Error() string { return string(e) }

// call waits for its answer, whoever leads by then.
type call struct {
	message Message
	answer  func(*Message) // nil: the broker stops
}

// Call sends a call to the leader, and to the next one if this one does not answer. answer
// is called once, with nil if the broker stops.
func (c *Client) Call(m Message, answer func(*Message)) { c.call(m, answer) }

// call returns the call's number, 0 if the broker stops.
func (c *Client) call(m Message, answer func(*Message)) uint64 {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		answer(nil)
		return 0
	}
	defer c.mu.Unlock()
	return c.callLocked(m, answer)
}

// callLocked REQUIRES: mu held, not stopped.
func (c *Client) callLocked(m Message, answer func(*Message)) uint64 {
	c.mu.lastCall++
	m.Call = c.mu.lastCall
	c.mu.calls.put(m.Call, &call{m, answer})
	c.mu.callOrder = append(c.mu.callOrder, m.Call)
	if len(c.mu.callOrder) > 2*len(c.mu.calls.all)+64 {
		c.mu.callOrder = slices.DeleteFunc(c.mu.callOrder, func(n uint64) bool { return c.mu.calls.all[n] == nil })
	}
	c.toLeader(&m)
	return m.Call
}

// takeEnds returns the calls that end consumers and channels, if there is no way to the leader.
// It finds out when the Client resumes without them, and another never hears of them.
// REQUIRES: mu held.
func (c *Client) takeEnds() (ends []*call) {
	if c.mu.state != disconnected {
		return nil
	}
	for _, n := range c.mu.callOrder {
		if w := c.mu.calls.all[n]; w != nil && (w.message.Kind == MsgDetach || w.message.Kind == MsgClose) {
			c.mu.calls.remove(n)
			ends = append(ends, w)
			if w.message.Kind == MsgDetach {
				c.forget(w.message.Consumer.ID) // Or it might be attached to the next leader.
			}
		}
	}
	return ends
}

// callAndWait waits for the answer of a call. When ctx ends before, the call is taken back:
// no later leader gets it.
func (c *Client) callAndWait(ctx context.Context, m Message) (*Message, error) {
	answered := make(chan *Message, 1)
	number := c.call(m, func(m *Message) { answered <- m })
	select {
	case answer := <-answered:
		if answer == nil {
			return nil, raftgroup.ErrStopping
		}
		return answer, nil
	case <-ctx.Done():
		c.mu.Lock()
		c.mu.calls.remove(number)
		c.unsend(func(m *Message) bool { return m.Call == number })
		c.mu.Unlock()
		return nil, ctx.Err()
	}
}

// SubmitAndWait submits ops and waits for the result, which is the caller's. When ctx ends
// before, they are taken back: no later leader gets them. The leader of now may still apply
// them.
func (c *Client) SubmitAndWait(ctx context.Context, ops []byte) (raftgroup.Outcome, error) {
	answered := make(chan raftgroup.Outcome, 1)
	s := &raftgroup.Submission{Ops: ops, Done: func(o raftgroup.Outcome) { answered <- o.Clone() }}
	c.Submit(s)
	select {
	case o := <-answered:
		return o, o.Err
	case <-ctx.Done():
		c.withdraw(s)
		return raftgroup.Outcome{}, ctx.Err()
	}
}

// AwaitAll waits until all that was submitted before is applied, and each copy of the group has it.
func (c *Client) AwaitAll(ctx context.Context) error {
	answered := make(chan error, 1)
	s := &raftgroup.Submission{Ops: raftgroup.TakeOps(), Quorum: replicate.QuorumAll, NoTimeout: true, Done: func(o raftgroup.Outcome) { answered <- o.Err }}
	c.Submit(s)
	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		c.withdraw(s)
		return ctx.Err()
	}
}

// Count returns the counts of a queue, with all that was submitted before.
//
// Errors: queue.ErrNoQueue; that of ctx.
func (c *Client) Count(ctx context.Context, q entry.QueueID) (QueueCounts, error) {
	counts, err := c.count(ctx, Message{Kind: MsgCount, N: CountAfterReadIndex, Queue: q, Numbers: []uint64{uint64(q)}})
	if err != nil {
		return QueueCounts{}, err
	}
	if !counts[0].exists {
		err = queue.ErrNoQueue
	}
	return counts[0], err
}

// MaxCounted bounds the queues of one call.
const MaxCounted = 4096

// CountNow returns the counts of queues in their order, as the leader has them now, without
// what is still on its way: for monitoring.
func (c *Client) CountNow(ctx context.Context, queues []entry.QueueID) ([]QueueCounts, error) {
	counts := make([]QueueCounts, 0, len(queues))
	for part := range slices.Chunk(queues, MaxCounted) {
		m := Message{Kind: MsgCount, N: CountNow}
		for _, q := range part {
			m.Numbers = append(m.Numbers, uint64(q))
		}
		some, err := c.count(ctx, m)
		if err != nil {
			return nil, err
		}
		counts = append(counts, some...)
	}
	return counts, nil
}

func (c *Client) count(ctx context.Context, ask Message) ([]QueueCounts, error) {
	ask.M = countFields
	m, err := c.callAndWait(ctx, ask)
	if err != nil {
		return nil, err
	}
	return parseCounts(m, len(ask.Numbers))
}

// Transfer asks the leader to have another broker lead, and waits until it does.
//
// Errors: RemoteError if the leader refuses; that of ctx.
func (c *Client) Transfer(ctx context.Context, to string) error {
	m, err := c.callAndWait(ctx, Message{Kind: MsgTransfer, Text: to})
	switch {
	case err != nil:
		return err
	case m.Code != ReplyOK:
		return RemoteError(m.Text)
	}
	return c.awaitLeader(ctx, to)
}

// HasMember reports whether the group has a raft id among its members, as its leader knows after this
// call.
func (c *Client) HasMember(ctx context.Context, id uint64) (bool, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgHasMember, N: id})
	return err == nil && m.N == 1, err
}

// Needed are the raft ids of the members that the group can't do without at present, by Peers.Needed.
func (c *Client) Needed(ctx context.Context) ([]uint64, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgNeeded})
	if err != nil {
		return nil, err
	}
	return m.Numbers, nil
}

// Purge removes the ready messages of a queue and returns their number.
//
// Errors: queue.ErrNoQueue if the group was given up; RemoteError; that of ctx.
func (c *Client) Purge(ctx context.Context, q entry.QueueID) (uint64, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgPurge, Queue: q})
	switch {
	case err != nil:
		return 0, err
	case m.Code == ReplyNoQueue:
		return 0, queue.ErrNoQueue
	case m.Code != ReplyOK:
		return 0, RemoteError(m.Text)
	}
	return m.N, nil
}

// Delete removes a queue from its group and returns how many of its messages were ready. If
// the group does not have it, there is no error.
//
// Errors: ErrInUse and ErrNotEmpty, if it is to be deleted only if unused or empty;
// RemoteError; that of ctx.
func (c *Client) Delete(ctx context.Context, q entry.QueueID, ifUnused, ifEmpty bool) (uint64, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgDelete, Queue: q, N: flagBits(ifUnused, ifEmpty)})
	if err == nil && m.Code == ReplyDeadLettering {
		// That may take long. So the wait is a call of its own: once ctx has ended nothing is
		// deleted any more.
		if err = c.AwaitDeadLetters(ctx, q); err == nil {
			m, err = c.callAndWait(ctx, Message{Kind: MsgDelete, Queue: q, N: flagBits(ifUnused, ifEmpty, true)})
		}
	}
	switch {
	case err != nil:
		return 0, err
	case m.Code == ReplyNotEmpty:
		return 0, ErrNotEmpty
	case m.Code == ReplyInUse:
		return 0, ErrInUse
	case m.Code == ReplyNoQueue:
		return 0, nil
	case m.Code != ReplyOK:
		return 0, RemoteError(m.Text)
	}
	return m.N, nil
}
