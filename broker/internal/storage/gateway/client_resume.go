package gateway

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

// This file keeps the Client's session with the leader alive. The Client resumes it for a new leader (SetLeader), for a
// restored lane (LaneRestored), and when it is not accepted in time (Tick).

// SetLeader sets the group's leader for a term. Earlier terms are ignored.
func (c *Client) SetLeader(leader string, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	same := term == c.mu.link.term && leader == c.mu.link.leader
	if c.mu.err != nil || term < c.mu.link.term || (same && c.mu.link.state != disconnected) {
		return
	}
	if !same {
		// The kept bodies are looked up by their log index. If most brokers have lost their disks, the new leader's
		// log may have a different entry at that index.
		c.Inline.clear()
		c.mu.link.setLeader(leader, term)
	}
	c.mu.resume()
}

// LaneBroken is called when messages to a broker may have been lost. That broker may still be the
// leader. The Client sends nothing more to that broker until LaneRestored or Tick is called.
func (c *Client) LaneBroken(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.link.leader == broker {
		c.mu.link.disconnect()
	}
}

// LaneRestored resumes the session at once if the given broker is the leader.
func (c *Client) LaneRestored(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.link.leader == broker && c.mu.err == nil && c.mu.link.state == disconnected {
		c.mu.resume()
	}
}

// Writable is called when the lane to a broker may have room again.
func (c *Client) Writable(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.link.leader == broker {
		c.mu.link.flush()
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
	case stopped || c.mu.link.leader == "":
	case c.mu.link.state != accepted:
		if c.mu.link.expireGreeting(now) {
			c.mu.resume()
		}
	case paused:
		c.checkSession(now)
	}
	timedOut := c.mu.submissions.takeTimedOut(now, c.Timeout)
	gone := c.IsGone()
	needless := c.mu.takeNeedlessCalls()
	busy := c.mu.link.state != accepted || len(c.mu.submissions.unconfirmed) > 0 || gone || paused
	c.mu.Unlock()

	for _, pending := range needless {
		pending.answer(c, groupmsg.NewReply(nil))
	}
	if gone {
		c.EndGone()
	}
	for _, s := range timedOut {
		s.callDone(raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout})
	}
	return stopped || !busy
}

// connect returns the way to the given leader. If this broker is named as the leader but has no replica of the group,
// connect returns nil.
func (c *Client) connect(leader string) sender {
	if leader != c.Self {
		return func(m groupmsg.Message) bool { return c.Remote.SendTo(leader, ToLeader, m) }
	}
	srv := c.Local.Get(c.Group)
	if srv == nil {
		return nil
	}
	answer := func(m groupmsg.Message) bool {
		c.Receive(leader, m)
		return true
	}
	from := origin{broker: leader, send: answer, local: c}
	return func(m groupmsg.Message) bool {
		return srv.OnLoopFor(m, func() { srv.receive(from, m) })
	}
}

// checkSession asks the leader whether the session has survived a pause of this process, that is, whether the leader
// has neither suspended nor dismissed it. If it has survived, the channels still own all their deliveries. If not,
// the leader answers NotLeader, and the Client resumes the session: it sends a new Hello and its state.
//
// Resuming after every pause would be simpler, but resuming discards the results in flight. A broker
// that is starved of CPU pauses several times a second, so it would never confirm a publish.
// REQUIRES: mu held.
func (c *Client) checkSession(now time.Time) {
	// If a check is already under way, wait for its answer. If that takes too long, resume the session instead.
	if !c.mu.checkedAt.IsZero() {
		if now.Sub(c.mu.checkedAt) >= maxHelloTimeout {
			c.mu.resume()
		}
		return
	}
	c.mu.checkedAt = now
	epoch, greeting := c.Pause.Epoch(), c.mu.link.greetings
	// The check borrows the call HasMember, and ignores the content of the answer. The leader answers this call only in
	// a live session, and only after a majority has confirmed its leadership. So any answer proves that the session is
	// alive.
	answered := func(_ *Client, answer *groupmsg.Reply) {
		if answer == nil {
			return
		}
		c.mu.Lock()
		hasSurvived := c.mu.confirmSession(greeting, epoch)
		c.mu.Unlock()
		if hasSurvived {
			c.OnOwnership() // The connections have held their deliveries back since the pause.
		}
	}
	c.callLocked(newCall(groupmsg.HasMember{}, answered))
}

// confirmSession records that the session was alive in the given epoch; each pause starts a new epoch. The parameter
// greeting is the number of the last Hello before the check. If the Client has been disconnected or has sent
// another Hello since, the check is out of date, and confirmSession returns false.
func (cs *clientSession) confirmSession(greeting uint64, epoch uint32) bool {
	if cs.link.state != accepted || cs.link.greetings != greeting {
		return false
	}
	cs.epoch, cs.checkedAt = epoch, time.Time{}
	// From now on, OwnershipOf can answer for the deliveries from before the pause.
	cs.ownerships.finish(epoch)
	return true
}
