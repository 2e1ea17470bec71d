package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// CallTimeout limits the wait for an answer from the topology or a queue. It applies to clients' AMQP
// methods and to the broker's own calls.
const CallTimeout = 30 * time.Second

// call is a pending request to the leader. It survives changes of leader.
type call struct {
	message Message
	answer  func(*Message) // called with nil if the broker stops
}

// Call sends a call to the leader, and resends it to the next leader if there is no answer. The
// callback is called once, with the answer, or with nil if the broker stops.
func (c *Client) Call(m *Message, answer func(*Message)) { c.call(m, answer) }

// call is like Call, but returns the call's number, or 0 if the broker is stopping.
func (c *Client) call(m *Message, answer func(*Message)) uint64 {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		answer(nil)
		return 0
	}
	defer c.mu.Unlock()
	return c.callLocked(m, answer)
}

// callLocked registers and sends a call. REQUIRES: mu is held, and the Client has not stopped.
func (c *Client) callLocked(m *Message, answer func(*Message)) uint64 {
	c.mu.lastCall++
	m.Call = c.mu.lastCall
	c.mu.calls.put(m.Call, &call{*m, answer})
	c.mu.callOrder = append(c.mu.callOrder, m.Call)
	if len(c.mu.callOrder) > 2*len(c.mu.calls.all)+64 {
		c.mu.callOrder = slices.DeleteFunc(c.mu.callOrder, func(n uint64) bool { return c.mu.calls.all[n] == nil })
	}
	c.toLeader(m)
	return m.Call
}

// takeDetachAndCloseCalls removes and returns the pending MsgDetach and MsgClose calls if the leader is
// unreachable. The calls need not be sent, because the Client resumes its session without those
// consumers and channels. If the leader stays the same, the leader drops those consumers and
// channels when the session resumes. A new leader never learns of them. The result also has the pending
// MsgAttach calls of those consumers, which no leader will get.
// REQUIRES: mu held.
func (c *Client) takeDetachAndCloseCalls() (ends []*call) {
	if c.mu.state != disconnected {
		return nil
	}
	for _, n := range c.mu.callOrder {
		if w := c.mu.calls.all[n]; w != nil && (w.message.Kind == MsgDetach || w.message.Kind == MsgClose) {
			c.mu.calls.remove(n)
			if w.message.Kind == MsgDetach {
				ends = append(ends, c.takeAttachCall(w.message.Consumer.ID)...)
				c.forget(w.message.Consumer.ID) // Otherwise resuming the session would attach the consumer again.
			}
			ends = append(ends, w)
		}
	}
	return ends
}

// takeAttachCall removes and returns a consumer's pending MsgAttach call, if it has one. REQUIRES: mu held.
func (c *Client) takeAttachCall(id queue.ConsumerID) []*call {
	f := c.mu.consumers.all[id]
	if f == nil {
		return nil
	}
	for _, n := range c.mu.calls.keysOf(f.Channel) {
		if w := c.mu.calls.all[n]; w.message.Kind == MsgAttach && w.message.Consumer.ID == id {
			c.mu.calls.remove(n)
			return []*call{w}
		}
	}
	return nil
}

// callAndWait sends a call and waits for its answer. The answer is empty if there is an error. If ctx
// ends first, the call is withdrawn and not sent to any later leader.
func (c *Client) callAndWait(ctx context.Context, m *Message) (*Message, error) {
	answered := make(chan *Message, 1)
	number := c.call(m, func(m *Message) { answered <- m })
	select {
	case answer := <-answered:
		if err := answer.Err(); err != nil {
			return &Message{}, err
		}
		return answer, nil
	case <-ctx.Done():
		c.mu.Lock()
		c.mu.calls.remove(number)
		c.unsend(func(m *Message) bool { return m.Call == number })
		c.mu.Unlock()
		return &Message{}, ctx.Err()
	}
}

// SubmitAndWait submits ops and waits for the result, which the caller may keep. If ctx ends first,
// the ops are withdrawn and not sent to any later leader. The current leader may still apply them.
func (c *Client) SubmitAndWait(ctx context.Context, ops []byte) (raftgroup.Outcome, error) {
	return c.Await(ctx, &Submission{Ops: ops})
}

// Await is like SubmitAndWait, for a submission without the callback Done.
func (c *Client) Await(ctx context.Context, s *Submission) (raftgroup.Outcome, error) {
	answered := make(chan raftgroup.Outcome, 1)
	s.Done = func(o raftgroup.Outcome) { answered <- o.Clone() }
	c.Submit(s)
	select {
	case o := <-answered:
		return o, o.Err
	case <-ctx.Done():
		c.Withdraw(s)
		return raftgroup.Outcome{}, ctx.Err()
	}
}

// AwaitAll waits until all earlier submissions are applied and stored on every replica of the group.
func (c *Client) AwaitAll(ctx context.Context) error {
	_, err := c.Await(ctx, &Submission{Ops: raftgroup.TakeOps(), Quorum: replicate.QuorumAll, NoTimeout: true})
	return err
}

// Count returns the counts of a queue. They reflect all earlier submissions.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (c *Client) Count(ctx context.Context, q entry.QueueID) (QueueCounts, error) {
	return c.CountAs(ctx, q, Strict)
}

// CountAs is like Count, with the given reading.
func (c *Client) CountAs(ctx context.Context, q entry.QueueID, r Reading) (QueueCounts, error) {
	var counts [1]QueueCounts
	m, err := c.callAndWait(ctx, NewCountAs(q, r))
	if err == nil {
		err = m.Counts(counts[:])
	}
	return counts[0], err
}

// MaxCounted is the maximum number of queues in one MsgCount.
const MaxCounted = 4096

// CountNow returns the leader's current counts, in the same order as the given queues. It doesn't
// wait for submissions in flight, and is meant for monitoring.
func (c *Client) CountNow(ctx context.Context, queues []entry.QueueID) ([]QueueCounts, error) {
	counts := make([]QueueCounts, len(queues))
	for start := 0; start < len(queues); start += MaxCounted {
		end := min(start+MaxCounted, len(queues))
		m, err := c.callAndWait(ctx, NewCountNow(queues[start:end]...))
		if err == nil {
			err = m.Counts(counts[start:end])
		}
		if err != nil && !errors.Is(err, queue.ErrNoQueue) { // After Client.MarkGone, the group's queues count as empty.
			return nil, err
		}
	}
	return counts, nil
}

// transferAttempt is how long Client.Transfer waits before it asks again. That is enough for an election.
const transferAttempt = 1500 * time.Millisecond

// Transfer asks the leader to transfer leadership to another broker, and waits until that broker leads.
// It repeats the request: if the target is slow, raft gives the transfer up, or a third broker is elected.
//
// Errors: RemoteError if the leader refuses; ctx.Err().
func (c *Client) Transfer(ctx context.Context, to string) error {
	for {
		if _, err := c.callAndWait(ctx, NewTransfer(to)); err != nil {
			return err
		}
		attempt, cancel := context.WithTimeout(ctx, transferAttempt)
		err := c.awaitLeader(attempt, to)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
}

// HasMember reports whether a raft id is a member of the group. The leader answers after a
// ReadIndex, so the answer is current.
func (c *Client) HasMember(ctx context.Context, id uint64) (bool, error) {
	m, err := c.callAndWait(ctx, NewHasMember(id))
	return m.hasMember(), err
}

// ReadIndex returns an index of the topology that covers all entries that were committed before the call.
func (c *Client) ReadIndex(ctx context.Context) (uint64, error) {
	m, err := c.callAndWait(ctx, NewReadIndex())
	return m.readIndex(), err
}

// Needed returns the raft ids of the members that the group currently depends on: see Peers.Needed.
func (c *Client) Needed(ctx context.Context) ([]uint64, error) {
	m, err := c.callAndWait(ctx, NewNeeded())
	return m.needed(), err
}

// Purge removes the ready messages of a queue and returns their number.
//
// Errors: queue.ErrNoQueue after a call of Client.MarkGone; RemoteError; ctx.Err().
func (c *Client) Purge(ctx context.Context, q entry.QueueID) (uint64, error) {
	m, err := c.callAndWait(ctx, NewPurge(q))
	return m.removed(), err
}

// Delete removes a queue from its group and returns how many of its messages were ready. If
// the group does not have the queue, there is no error.
//
// Errors: ErrInUse if ifUnused is set; ErrNotEmpty if ifEmpty is set; ErrDeadLettering if the queue's dead letters
// outlast the deadline of ctx; RemoteError; ctx.Err().
func (c *Client) Delete(ctx context.Context, q entry.QueueID, ifUnused, ifEmpty bool) (uint64, error) {
	m, err := c.callAndWait(ctx, NewDelete(q, ifUnused, ifEmpty, false))
	if errors.Is(err, ErrDeadLettering) {
		// Dead-lettering may take a long time. Wait for it in a separate call: a delete call that waited
		// at the leader could delete the queue after ctx has ended.
		err = c.AwaitDeadLetters(ctx, q)
		if errors.Is(err, context.DeadlineExceeded) {
			return 0, ErrDeadLettering
		}
		if err == nil {
			m, err = c.callAndWait(ctx, NewDelete(q, ifUnused, ifEmpty, true))
		}
	}
	if errors.Is(err, queue.ErrNoQueue) {
		return 0, nil
	}
	return m.removed(), err
}
