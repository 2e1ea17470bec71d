package gateway

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/replicate"
)

// CallTimeout limits the wait for an answer from the topology or a queue. It applies to clients' AMQP
// methods and to the broker's own calls.
const CallTimeout = 30 * time.Second

// Call sends a call to the leader, and resends it to the next leader if there is no answer. The
// callback is called once, with the answer, or with nil if the broker stops.
func (c *Client) Call(request groupmsg.Body, answer func(*groupmsg.Reply)) {
	c.call(newCall(request, func(_ *Client, reply *groupmsg.Reply) { answer(reply) }), nil)
}

// call sends a call to the group that has the call's queue, or to the Client's own group if it names none.
func (c *Client) call(w *call, released *move) {
	c.mu.Lock()
	w.queue = cmp.Or(w.queue, w.subject.Queue, c.mu.consumers.queueOf(w.subject.Consumer))
	if mv := c.Moves.detour(c, w.queue, released); mv != nil && c.mu.err == nil {
		c.mu.Unlock()
		mv.follow(func(to *Client, released *move) { to.call(w, released) })
		return
	}
	c.callAndUnlock(w)
}

// callAndUnlock sends a call to the Client's own group. REQUIRES: mu held.
func (c *Client) callAndUnlock(w *call) {
	if c.mu.err != nil {
		c.mu.Unlock()
		w.answer(c, nil)
		return
	}
	c.callLocked(w)
	c.mu.Unlock()
}

// callLocked registers and sends a call. REQUIRES: mu is held, and the Client has not stopped.
func (c *Client) callLocked(w *call) {
	// A caller that withdraws the call sets the flag first, and then looks for the Client. So it either finds this
	// one, or the check below sees the flag.
	w.at.Store(c)
	if w.withdrawn.Load() {
		return
	}
	w.witness = c.Witness.report(w.request, c.Group, c.IsLocal())
	c.mu.calls.add(w)
	c.mu.link.sendMessage(w.message())
}

// follower and ownGroup are the two kinds of caller. The first lets a call follow its queue, and the second doesn't.
type (
	follower struct{ *Client }
	ownGroup struct{ *Client }
)

func (f follower) callAndWait(ctx context.Context, request groupmsg.Body) (*groupmsg.Reply, error) {
	return awaitAnswer(ctx, request, func(w *call) { f.call(w, nil) })
}

func (g ownGroup) callAndWait(ctx context.Context, request groupmsg.Body) (*groupmsg.Reply, error) {
	return awaitAnswer(ctx, request, func(w *call) {
		g.mu.Lock()
		g.callAndUnlock(w)
	})
}

// awaitAnswer sends a call and waits for its answer. The answer is empty if there is an error. If ctx
// ends first, the call is withdrawn and not sent to any later leader.
func awaitAnswer(ctx context.Context, request groupmsg.Body, send func(*call)) (*groupmsg.Reply, error) {
	pending := newPendingCall(request)
	send(pending.call)
	return pending.await(ctx)
}

// pendingCall is a call for whose answer a goroutine will wait.
type pendingCall struct {
	call     *call
	answered chan *groupmsg.Reply
}

func newPendingCall(request groupmsg.Body) pendingCall {
	answered := make(chan *groupmsg.Reply, 1)
	return pendingCall{newCall(request, func(_ *Client, reply *groupmsg.Reply) { answered <- reply }), answered}
}

func (p pendingCall) await(ctx context.Context) (*groupmsg.Reply, error) {
	select {
	case answer := <-p.answered:
		if err := answer.Err(); err != nil {
			return &groupmsg.Reply{}, err
		}
		return answer, nil
	case <-ctx.Done():
		p.call.withdraw()
		return &groupmsg.Reply{}, ctx.Err()
	}
}

// withdraw keeps a call from being sent again.
func (w *call) withdraw() {
	w.withdrawn.Store(true)
	c := w.at.Load()
	if c == nil { // It waits for the end of a hold.
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.at.Load() != c { // A move has just taken it to another Client, which has seen the flag.
		return
	}
	if c.mu.calls.all[w.number] == w {
		c.mu.calls.remove(w.number)
		c.mu.link.unsendCall(w.number)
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
		if _, err := c.Here.leader.callAndWait(ctx, groupmsg.Transfer{To: to}); err != nil {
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
