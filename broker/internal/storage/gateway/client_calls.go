package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/replicate"
)

// CallTimeout limits the wait for an answer from the topology or a queue. It applies to clients' AMQP
// methods and to the broker's own calls.
const CallTimeout = 30 * time.Second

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
	c.mu.calls.add(m, answer)
	c.toLeader(m)
	return m.Call
}

// takeDetachAndCloseCalls removes and returns the pending MsgDetach and MsgClose calls if the leader is unreachable.
// It also takes the pending MsgAttach calls of the detached consumers. No leader needs these calls, because the Client
// resumes its session without those consumers and channels.
//
// The caller must unlock mu, and then answer each call with success. REQUIRES: mu held.
func (c *Client) takeDetachAndCloseCalls() (taken []*call) {
	if c.mu.state != disconnected {
		return nil
	}
	for _, n := range c.mu.calls.order {
		pending := c.mu.calls.all[n]
		if pending == nil {
			continue
		}
		m := &pending.message
		if m.Kind != MsgDetach && m.Kind != MsgClose {
			continue
		}
		c.mu.calls.remove(n)
		if m.Kind == MsgDetach {
			taken = append(taken, c.mu.calls.takeAttach(c.mu.consumers.all[m.Consumer.ID])...)
			c.mu.consumers.forget(m.Consumer.ID) // Otherwise resuming the session would attach the consumer again.
		}
		taken = append(taken, pending)
	}
	return taken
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

// Await is like SubmitAndWait, but takes a whole Submission. It overwrites the callback s.Done.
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

// AwaitAll waits until all earlier submissions are applied and stored on every replica of the group. For that, it
// submits an empty list of ops whose ack quorum is all replicas.
func (c *Client) AwaitAll(ctx context.Context) error {
	_, err := c.Await(ctx, &Submission{Ops: raftgroup.TakeOps(), Quorum: replicate.QuorumAll, NoTimeout: true})
	return err
}

// transferAttempt is how long Client.Transfer waits before it asks again. That is enough for an election.
const transferAttempt = 1500 * time.Millisecond

// Transfer asks the leader to transfer leadership to another broker, and waits until that broker leads.
// It repeats the request, because one attempt can fail: raft gives the transfer up if the target is slow, and a third
// broker may win the election.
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
