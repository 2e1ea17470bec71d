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
	// ErrNotEmpty and ErrInUse are returned when the condition for deleting a queue fails.
	ErrNotEmpty = errors.New("broker: the queue is not empty")
	ErrInUse    = errors.New("broker: the queue is in use")
)

// RemoteError is an error that another broker reported.
type RemoteError string

func (e RemoteError) Error() string { return string(e) }

// call is a pending request to the leader. It survives changes of leader.
type call struct {
	message Message
	answer  func(*Message) // called with nil if the broker stops
}

// Call sends a call to the leader, and to the next one if this one does not answer. answer
// is called once, with nil if the broker stops.
func (c *Client) Call(m Message, answer func(*Message)) { c.call(m, answer) }

// call is like Call, but returns the call's number, or 0 if the broker stops.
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

// callLocked registers and sends a call. REQUIRES: mu held, not stopped.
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

// takeDetachAndCloseCalls removes and returns the pending MsgDetach and MsgClose calls if the leader is
// unreachable. They needn't be sent, because the Client resumes without those consumers and
// channels. The same leader then drops them, and a new leader never learns of them.
// REQUIRES: mu held.
func (c *Client) takeDetachAndCloseCalls() (ends []*call) {
	if c.mu.state != disconnected {
		return nil
	}
	for _, n := range c.mu.callOrder {
		if w := c.mu.calls.all[n]; w != nil && (w.message.Kind == MsgDetach || w.message.Kind == MsgClose) {
			c.mu.calls.remove(n)
			ends = append(ends, w)
			if w.message.Kind == MsgDetach {
				c.forget(w.message.Consumer.ID) // Otherwise resume would attach it again.
			}
		}
	}
	return ends
}

// callAndWait sends a call and waits for its answer. If ctx ends first, the call is withdrawn and
// not sent to any later leader.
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

// SubmitAndWait submits ops and waits for the result, which the caller may keep. If ctx ends first,
// the ops are withdrawn and not sent to any later leader. The current leader may still apply them.
func (c *Client) SubmitAndWait(ctx context.Context, ops []byte) (raftgroup.Outcome, error) {
	answered := make(chan raftgroup.Outcome, 1)
	s := &Submission{Ops: ops, Done: func(o raftgroup.Outcome) { answered <- o.Clone() }}
	c.Submit(s)
	select {
	case o := <-answered:
		return o, o.Err
	case <-ctx.Done():
		c.withdraw(s)
		return raftgroup.Outcome{}, ctx.Err()
	}
}

// AwaitAll waits until all earlier submissions are applied and stored on every copy of the group.
func (c *Client) AwaitAll(ctx context.Context) error {
	answered := make(chan error, 1)
	s := &Submission{Ops: raftgroup.TakeOps(), Quorum: replicate.QuorumAll, NoTimeout: true, Done: func(o raftgroup.Outcome) { answered <- o.Err }}
	c.Submit(s)
	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		c.withdraw(s)
		return ctx.Err()
	}
}

// Count returns the counts of a queue. They reflect all earlier submissions.
//
// Errors: queue.ErrNoQueue; ctx.Err().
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

// MaxCounted is the maximum number of queues in one MsgCount.
const MaxCounted = 4096

// CountNow returns the leader's current counts, in the order of queues. It doesn't wait for
// submissions in flight, and is meant for monitoring.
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

// Transfer asks the leader to hand leadership to another broker, and waits until that broker leads.
//
// Errors: RemoteError if the leader refuses; ctx.Err().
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

// HasMember reports whether a raft id is a member of the group. The leader answers after a
// ReadIndex, so the answer is current.
func (c *Client) HasMember(ctx context.Context, id uint64) (bool, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgHasMember, N: id})
	return err == nil && m.N == 1, err
}

// Needed returns the raft ids of the members that the group currently can't do without: see
// Peers.Needed.
func (c *Client) Needed(ctx context.Context) ([]uint64, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgNeeded})
	if err != nil {
		return nil, err
	}
	return m.Numbers, nil
}

// Purge removes the ready messages of a queue and returns their number.
//
// Errors: queue.ErrNoQueue if the group was given up; RemoteError; ctx.Err().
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
// Errors: ErrInUse with ifUnused; ErrNotEmpty with ifEmpty; RemoteError; ctx.Err().
func (c *Client) Delete(ctx context.Context, q entry.QueueID, ifUnused, ifEmpty bool) (uint64, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgDelete, Queue: q, N: flagBits(ifUnused, ifEmpty)})
	if err == nil && m.Code == ReplyDeadLettering {
		// Dead-lettering may take long. Wait in a separate call, so that the queue is not deleted after
		// ctx has ended.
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
