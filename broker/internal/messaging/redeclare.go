package messaging

import "sync/atomic"

// redeclarePace recognizes a client that declares its queue before each publish, and waits only for the answers to
// those declarations. Its publishes arrive one by one, and a log entry for each would cost the brokers more than all
// the client's other work. So they may linger, which means that the group waits briefly to put several into one entry.
// The submission's flag MayWait allows that. (The similar flag MayLinger is only for acks.) The client may check the
// queue's message count in the answer to its next declaration. It misses no message there, because that count includes
// the lingering ones.
//
// A publish lingers only if the one before it is still in flight. So a client is never delayed if it publishes
// rarely, or waits until each message is consumed. Safe from any goroutine.
type redeclarePace struct {
	redeclared atomic.Bool  // a redeclaration has followed the last submission of publishes
	inFlight   atomic.Int32 // the submissions in flight that have followed a redeclaration
	early      atomic.Bool  // the last such submission waited for no fsync, so lingering would save nothing
}

// note records a redeclaration that the broker answers without waiting for the commit of earlier publishes.
func (p *redeclarePace) note() { p.redeclared.Store(true) }

// begin decides whether a submission of the reader may linger. A submission with confirms or settlements is left
// unchanged, because a client may be waiting for the confirm or for a requeued message.
func (p *redeclarePace) begin(s *submission) {
	if len(s.confirms) > 0 || len(s.Settlements) > 0 || !p.redeclared.Swap(false) {
		return
	}
	s.followsRedeclare = true
	s.MayWait = p.inFlight.Add(1) > 1 && !p.early.Load()
}

// end records that a submission has its outcome. The flag "early" says that it was applied before its fsync.
func (p *redeclarePace) end(s *submission, early bool) {
	if s.followsRedeclare {
		p.inFlight.Add(-1)
		p.early.Store(early)
	}
}
