package gateway

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

// This file keeps the Client's session with the leader alive. The Client has three states:
//
//	any state -> greeting       resume: the Client has sent MsgHello and its own state
//	greeting  -> accepted       the leader has answered that MsgHello
//	any state -> disconnected   disconnect: a send has failed, the lane has broken, or MsgNotLeader has come
//
// The Client doesn't wait for the answer before it sends its state. It resumes for a new leader (SetLeader), for a
// restored lane (LaneRestored), and when it is not accepted in time (Tick).

// helloTimeout is how long the Client waits for an answer to MsgHello before it retries. The
// timeout doubles with each retry. Only the answer to the latest MsgHello counts, so with a fixed
// timeout a slow leader could never accept the Client.
const (
	helloTimeout    = 100 * time.Millisecond
	maxHelloTimeout = 5 * time.Second
)

// SetLeader sets the group's leader for a term. Earlier terms are ignored.
func (c *Client) SetLeader(leader string, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	same := term == c.mu.term && leader == c.mu.leader
	if c.mu.err != nil || term < c.mu.term || (same && c.mu.state != disconnected) {
		return
	}
	if !same {
		// The kept bodies are looked up by their log index. If most brokers have lost their disks, the new leader's
		// log may have a different entry at that index.
		c.mu.inlineBodies.clear()
		c.mu.leader, c.mu.term, c.mu.timeout = leader, term, helloTimeout
		c.isLocal.Store(c.mu.leader == c.Self)
	}
	c.resume()
}

// LaneBroken is called when messages to a broker may have been lost. That broker may still be the
// leader. The Client sends nothing more to that broker until LaneRestored or Tick is called.
func (c *Client) LaneBroken(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.leader == broker {
		c.disconnect()
	}
}

// LaneRestored resumes the session at once if the given broker is the leader.
func (c *Client) LaneRestored(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.leader == broker && c.mu.err == nil && c.mu.state == disconnected {
		c.resume()
	}
}

// Tick must be called regularly. It keeps the session alive, and ends the requests that need no longer wait for a
// leader. It reports whether the Client is idle. An idle Client needs only one Tick per second, until it calls
// Config.RequestTick.
func (c *Client) Tick() (idle bool) {
	c.mu.Lock()
	now := c.Now()
	paused := c.Pause.Epoch() != c.mu.epoch
	stopped := c.mu.err != nil
	switch {
	case stopped || c.mu.leader == "":
	case c.mu.state != accepted:
		c.resumeIfOverdue(now)
	case paused:
		c.checkSession(now)
	}
	timedOut := c.mu.submissions.takeTimedOut(now, c.Timeout)
	gone := c.IsGone()
	needless := c.takeDetachAndCloseCalls()
	busy := c.mu.state != accepted || len(c.mu.submissions.unconfirmed) > 0 || gone || paused
	c.mu.Unlock()

	for _, pending := range needless {
		pending.answer(c, NewReply(nil))
	}
	if gone {
		c.EndGone()
	}
	for _, s := range timedOut {
		s.callDone(raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout})
	}
	return stopped || !busy
}

// resumeIfOverdue resumes the session if the last attempt is as old as the timeout. REQUIRES: mu held.
func (c *Client) resumeIfOverdue(now time.Time) {
	if now.Sub(c.mu.greetedAt) < c.mu.timeout {
		return
	}
	if c.mu.state == greeting {
		c.mu.timeout = min(2*c.mu.timeout, maxHelloTimeout)
	}
	c.resume()
}

// disconnect marks the Client as disconnected, so that Tick resumes the session. REQUIRES: mu held.
func (c *Client) disconnect() {
	c.mu.state = disconnected
	c.RequestTick()
}

// connect returns a function that sends a message to the given leader. That function returns false if
// the message is lost. If this broker is named as the leader but has no replica of the group, connect
// returns nil.
func (c *Client) connect(leader string) func(*Message) bool {
	if leader != c.Self {
		return func(m *Message) bool { return c.Remote.SendTo(leader, ToLeader, m) }
	}
	srv := c.Local.Get(c.Group)
	if srv == nil {
		return nil
	}
	answer := func(m *Message) bool {
		c.Receive(leader, m)
		return true
	}
	return func(m *Message) bool {
		// This lets the Server pass results to the Client by a direct call.
		m.local = c
		return srv.OnLoopFor(m, func() { srv.Receive(leader, answer, m) })
	}
}

// resume sends MsgHello to the leader, followed by the Client's state. It drops the messages that were waiting to be
// sent, because that state replaces them. REQUIRES: mu held throughout, so that nothing is sent in between.
func (c *Client) resume() {
	c.mu.state, c.mu.greetedAt, c.mu.waiting = disconnected, c.Now(), nil
	c.mu.send = c.connect(c.mu.leader)
	if c.mu.send == nil {
		c.disconnect()
		return
	}
	c.mu.state, c.mu.checkedAt = greeting, time.Time{}
	c.RequestTick()
	c.mu.greetings++
	c.mu.epoch = c.Pause.Epoch() // Read the epoch before reporting the unacked messages.
	c.toLeader(NewHello(c.Session, c.mu.greetings))
	if c.mu.state != disconnected {
		// A failed send would have disconnected the Client. So the leader is reachable: undo any MarkGone.
		c.Revive()
	}

	report := newChannelReport(c.mu.channels, c.toLeader)
	report.sendConsumers(&c.mu.consumers, c.mu.calls.attachCalls())
	report.sendChannels()
	for _, s := range c.mu.submissions.unconfirmed {
		if s != nil {
			s.resubmitted = true
			c.toLeader(s.message(c.Clock))
		}
	}
	// Rejections must precede MsgResumed, or their dead letters could be lost. Once the session has resumed, the
	// leader may delete their queue: another broker's request may be waiting, or an auto-delete queue may have lost
	// its last consumer.
	rejections, otherCalls := c.mu.calls.toRepeat()
	for _, m := range rejections {
		c.toLeader(m)
	}
	// After a pause of this process, a leader must say which deliveries the channels still own.
	isOwnershipUnknown := !c.mu.ownerships.known(c.mu.epoch)
	c.toLeader(NewResumed(c.mu.greetings, isOwnershipUnknown))
	for _, m := range otherCalls {
		c.toLeader(m)
	}
}
