package gateway

import "time"

// checkSession asks the leader whether the session has survived a pause of this process, that is, whether the leader
// has neither suspended nor dismissed it. If it has survived, the channels still own all their deliveries. If not,
// the leader answers MsgNotLeader, and the Client resumes the session: it sends a new MsgHello and its state.
//
// Resuming after every pause would be simpler, but resuming discards the results in flight. A broker
// that is starved of CPU pauses several times a second, so it would never confirm a publish.
// REQUIRES: mu held.
func (c *Client) checkSession(now time.Time) {
	// If a check is already under way, wait for its answer. If that takes too long, resume the session instead.
	if !c.mu.checkedAt.IsZero() {
		if now.Sub(c.mu.checkedAt) >= maxHelloTimeout {
			c.resume()
		}
		return
	}
	c.mu.checkedAt = now
	epoch, greeting := c.Pause.Epoch(), c.mu.greetings
	// The check borrows the call MsgHasMember, and ignores the content of the answer. In every release, the leader
	// answers this call only in a live session, and only after a majority has confirmed its leadership. So any
	// answer proves that the session is alive.
	answered := func(_ *Client, answer *Message) {
		if answer != nil && c.confirmSession(greeting, epoch) {
			// Tell the connections, which have held their deliveries back since the pause.
			c.OnOwnership()
		}
	}
	c.callLocked(&call{message: *NewHasMember(0), answer: answered})
}

// confirmSession records that the session was alive in the given epoch; each pause starts a new epoch. The parameter
// greeting is the number of the last MsgHello before the check. If the Client has been disconnected or has sent
// another MsgHello since, the check is out of date, and confirmSession returns false.
func (c *Client) confirmSession(greeting uint64, epoch uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.state != accepted || c.mu.greetings != greeting {
		return false
	}
	c.mu.epoch, c.mu.checkedAt = epoch, time.Time{}
	// From now on, OwnershipOf can answer for the deliveries from before the pause.
	c.mu.ownerships.finish(epoch)
	return true
}
