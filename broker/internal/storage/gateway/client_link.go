package gateway

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// helloTimeout is how long the Client waits for an answer to a greeting before it retries. The
// timeout doubles with each retry. Only the answer to the latest greeting counts, so with a fixed
// timeout a slow leader could never accept the Client.
const (
	helloTimeout    = 100 * time.Millisecond
	maxHelloTimeout = 5 * time.Second
)

// linkState is the state of a Client's session with the leader.
type linkState uint8

const (
	// In the disconnected state, there is no leader, the leader is unreachable, or a message to it was lost.
	disconnected linkState = iota
	// In the greeting state, the Client has sent its greeting and its own state, and awaits the answer.
	greeting
	// In the accepted state, the leader has answered the greeting.
	accepted
)

func (s linkState) String() string {
	return [...]string{"disconnected", "greeting", "accepted"}[s]
}

// sender sends a message, and returns false if the message is lost. It must not block.
type sender func(groupmsg.Message) bool

// leaderLink is a Client's way to the leader. It knows which broker leads, and whether that broker has accepted the
// Client. Client.mu guards it, except for the two atomic fields. Its state changes like this:
//
//	any state -> greeting       greet: the Client sends a groupmsg.Hello, and then its own state
//	greeting  -> accepted       the leader has answered that greeting
//	any state -> disconnected   disconnect: a send has failed, the lane has broken, or a groupmsg.NotLeader has come
//
// Each message passes through the list "waiting", so the leader gets the messages in order. A message stays there while
// acks are held back, or while the lane has no room. A disconnected link sends nothing.
type leaderLink struct {
	config *Config
	// connect returns the way to a leader, or nil if there is none.
	connect func(leader string) sender

	leader   string
	term     uint64
	state    linkState
	toLeader sender // invalid while disconnected
	waiting  []groupmsg.Message
	held     heldAcks // describes the acks among the waiting messages

	greetings uint64        // the number of the last greeting
	greetedAt time.Time     // when the link last tried to send one
	timeout   time.Duration // how long to wait for its answer

	isLocal atomic.Bool // set while the leader is this broker
	// isGone is set when an in-memory group is lost with its only broker: see Client.MarkGone. It can be true only in
	// the state "disconnected".
	isGone atomic.Bool
}

// setLeader names another leader or term. The caller must then resume the session.
func (l *leaderLink) setLeader(leader string, term uint64) {
	l.leader, l.term, l.timeout = leader, term, helloTimeout
	l.isLocal.Store(leader == l.config.Self)
}

// open drops the waiting messages, and prepares for a greeting. It returns false if the leader can't be reached.
func (l *leaderLink) open() bool {
	l.state, l.greetedAt, l.waiting = disconnected, l.config.Now(), nil
	l.toLeader = l.connect(l.leader)
	if l.toLeader == nil {
		l.disconnect()
		return false
	}
	l.state = greeting
	l.config.RequestTick()
	return true
}

// greet sends the next greeting. REQUIRES: open has succeeded.
func (l *leaderLink) greet() {
	l.greetings++
	l.send(groupmsg.Hello{Session: l.config.Session, Greeting: l.greetings})
	if l.state != disconnected { // A failed send would have disconnected the link, so the leader is reachable.
		l.isGone.Store(false)
	}
}

// answered handles the leader's answer to a greeting.
func (l *leaderLink) answered(a groupmsg.Accepted) {
	switch {
	case l.state == disconnected: // The lane has broken since, so a new greeting follows.
	case a.Greeting != l.greetings: // This answers an older greeting.
		l.state = greeting
	default:
		took := l.config.Now().Sub(l.greetedAt)
		l.state = accepted
		l.timeout = min(max(helloTimeout, 2*took), maxHelloTimeout) // for the answer to the next greeting
	}
}

// expireGreeting reports whether the last attempt to greet is as old as the timeout. If the leader has failed to answer
// it, the next one gets twice as long.
func (l *leaderLink) expireGreeting(now time.Time) bool {
	if now.Sub(l.greetedAt) < l.timeout {
		return false
	}
	if l.state == greeting {
		l.timeout = min(2*l.timeout, maxHelloTimeout)
	}
	return true
}

// disconnect makes Client.Tick resume the session.
func (l *leaderLink) disconnect() {
	l.state = disconnected
	l.config.RequestTick()
}

// stop disconnects the link of a Client that will not resume.
func (l *leaderLink) stop() { l.state, l.waiting = disconnected, nil }

// send sends a message that gets no reply, after those that are waiting.
func (l *leaderLink) send(b groupmsg.Body) { l.sendMessage(groupmsg.Message{Body: b}) }

// sendMessage is like send, for a message that may be a call.
func (l *leaderLink) sendMessage(m groupmsg.Message) {
	l.enqueue(m)
	l.flush()
}

// enqueue adds a message to the waiting ones, unless the link is disconnected.
func (l *leaderLink) enqueue(m groupmsg.Message) {
	if l.state != disconnected {
		m.Group, m.Term = l.config.Group, l.term
		l.waiting = append(l.waiting, m)
	}
}

// flush sends the waiting messages, as far as the lane has room. Only a submission waits for
// room, because no other kind of message can fill a lane. A failed send disconnects the link.
func (l *leaderLink) flush() {
	sent := 0
	for _, m := range l.waiting {
		if l.state == disconnected {
			break
		}
		submit, isSubmit := m.Body.(*groupmsg.Submit)
		needsRoom := isSubmit && l.leader != l.config.Self
		if needsRoom && !l.config.Remote.HasRoom(l.leader, len(submit.Ops)) {
			break
		}
		sent++
		if !l.toLeader(m) {
			l.disconnect()
		}
	}
	l.waiting = slices.Delete(l.waiting, 0, sent)
	l.held.messages = 0 // Any held acks are now sent, or wait only for room on the lane.
}

// unsendCall drops a call's message, if it is still waiting.
func (l *leaderLink) unsendCall(number uint64) {
	l.waiting = slices.DeleteFunc(l.waiting, func(m groupmsg.Message) bool { return m.Call == number })
}

// unsendSubmission drops a submission's message, if it is still waiting.
func (l *leaderLink) unsendSubmission(seq uint64) {
	l.waiting = slices.DeleteFunc(l.waiting, func(m groupmsg.Message) bool {
		submit, isSubmit := m.Body.(*groupmsg.Submit)
		return isSubmit && submit.Seq == seq
	})
}
