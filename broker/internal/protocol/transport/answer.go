package transport

import (
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// answerSeconds is how long a client has to show that it has noticed its consumer's end.
const answerSeconds = 5

// Answer waits for a client's next request after the broker has ended one of its consumers. Some libraries ignore
// that end, and recover only after a close. Others consume again, but would exit after a close. So only a client that
// stays silent gets the close. The zero value waits for nothing. The methods are safe from any goroutine.
type Answer struct{ wait atomic.Pointer[answerWait] }

type answerWait struct {
	why     *amqp.Error
	isFinal bool // no request ends the wait
	isOver  atomic.Bool
}

// Expect begins a wait, in place of an earlier one. If the client stays silent, a timer calls onMissing.
func (a *Answer) Expect(c *messaging.Connection, why *amqp.Error, onMissing func()) {
	w := &answerWait{why: why}
	a.wait.Store(w)
	// Single seconds are counted, so that neither a stall nor a pause of this process passes for the client's silence.
	seconds := 0
	var tick func()
	tick = func() {
		if a.wait.Load() != w || c.State() != messaging.Running {
			return
		}
		if !c.Stalled() {
			seconds++
		}
		if seconds < answerSeconds {
			time.AfterFunc(time.Second, tick)
			return
		}
		w.isOver.Store(true)
		onMissing()
	}
	time.AfterFunc(time.Second, tick)
}

// Forgo makes the answer count as missing at once, whatever the client sends.
func (a *Answer) Forgo(why *amqp.Error) {
	w := &answerWait{why: why, isFinal: true}
	w.isOver.Store(true)
	a.wait.Store(w)
}

// Note says that a request has arrived.
func (a *Answer) Note() {
	if w := a.wait.Load(); w != nil && !w.isFinal {
		a.wait.CompareAndSwap(w, nil)
	}
}

// Missing returns the reason for the close, or nil if none is due.
func (a *Answer) Missing() *amqp.Error {
	if w := a.wait.Load(); w != nil && w.isOver.Load() {
		return w.why
	}
	return nil
}
