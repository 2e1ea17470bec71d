package messaging

import "sync/atomic"

// clientAlarm owns what an alarm means for one client: whether its reader stops, and what the client was told.
// Safe from any goroutine.
type clientAlarm struct {
	outbox   *output
	peer     Peer
	blocking atomic.Bool // the state is Blocking: an alarm is on, and the next publish will block the client

	// The outbox's lock guards these fields.
	reason     string // why publishers are blocked, "" when they are not
	publishing bool   // the client has published during this alarm
	always     bool   // each alarm blocks the client, even before it publishes
	told       bool   // the client was told that it is blocked
	readsOn    bool   // the reader goes on while the client is blocked; the protocol stops the publishes
}

// block makes the reader pause as soon as the client publishes. An empty reason unblocks the client.
func (a *clientAlarm) block(reason string) {
	a.outbox.Lock()
	defer a.outbox.Unlock()
	a.reason = reason
	if reason == "" {
		a.publishing = false
	}
	a.update()
	a.outbox.Broadcast()
}

// expectPublish is like setPublishing, but takes the lock only if this publish is the one that blocks the client.
func (a *clientAlarm) expectPublish() {
	if a.blocking.Load() {
		a.setPublishing()
	}
}

// setPublishing blocks the client until the current alarm ends, if there is one.
func (a *clientAlarm) setPublishing() {
	a.outbox.Lock()
	defer a.outbox.Unlock()
	a.publishing = a.reason != ""
	a.update()
}

// blockAtEachAlarm makes each alarm block the client at once, even if the client publishes nothing.
func (a *clientAlarm) blockAtEachAlarm() {
	a.outbox.Lock()
	defer a.outbox.Unlock()
	a.always = true
	a.update()
}

// readDuringAlarms sets whether the reader goes on while the client is blocked.
func (a *clientAlarm) readDuringAlarms(goesOn bool) {
	a.outbox.Lock()
	defer a.outbox.Unlock()
	a.readsOn = goesOn
	a.update()
}

// update stops the reader if the client is blocked. It tells the client if the client has become
// blocked or unblocked. REQUIRES: the outbox's lock is held.
func (a *clientAlarm) update() {
	a.blocking.Store(a.state() == Blocking)
	blocked := a.state() == Blocked
	a.outbox.SetBlocked(blocked, a.readsOn)
	if blocked != a.told {
		a.told = blocked
		a.outbox.Put(func(dst []byte) []byte { return a.peer.AppendBlocked(dst, a.reason) })
	}
}

func (a *clientAlarm) blockState() BlockState {
	a.outbox.Lock()
	defer a.outbox.Unlock()
	return a.state()
}

// state is like blockState. REQUIRES: the outbox's lock is held.
func (a *clientAlarm) state() BlockState {
	switch {
	case a.reason == "":
		return NoAlarm
	case a.publishing || a.always:
		return Blocked
	}
	return Blocking
}
