package world

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Lane carries functions from one process to another, in order, after a random delay.
type Lane struct {
	from, to *Process
	// refused runs at the sender if the receiver has ended, and its host says so. It may be nil.
	refused func()
	flight  []message
	// busyUntil is when the lane has transmitted the bytes so far: see SetBandwidth.
	busyUntil time.Duration
}

type message struct {
	due    time.Duration
	do     func()
	isHeld bool // a sick link or the bandwidth delays it
}

// LaneTo returns a new lane from p to another process.
func (p *Process) LaneTo(to *Process) *Lane { return &Lane{from: p, to: to} }

// Send makes the receiver call do, in its own bubble. The function must not block. It is dropped if
// either process has ended.
func (l *Lane) Send(do func()) { l.SendBytes(0, do) }

// SendBytes is like Send, for a message whose size counts against the bandwidth.
func (l *Lane) SendBytes(size int, do func()) {
	w := l.from.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bandwidth > 0 {
		l.busyUntil = max(l.busyUntil, w.Now()) + time.Duration(size)*time.Second/time.Duration(w.bandwidth)
	}
	l.send(do)
}

// SetBandwidth limits each lane to a number of bytes per second, for the messages of SendBytes. 0 means no limit.
func (w *World) SetBandwidth(bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.bandwidth = bytes
}

// Clear drops what is in flight.
func (l *Lane) Clear() {
	l.from.w.mu.Lock()
	defer l.from.w.mu.Unlock()
	l.flight = nil
}

// EndStalls ends the rare delays of up to 200 ms, for a scene that judges how long clients wait.
func (w *World) EndStalls() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noStalls = true
}

// SetDistance adds a fixed time to the delay of all messages from one host to another.
func (w *World) SetDistance(from, to string, oneWay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	base.Put(&w.distances, [2]string{from, to}, oneWay)
}

// The methods below require World.mu.

func (l *Lane) send(do func()) {
	w := l.from.w
	if l.from.ended {
		return
	}
	if len(l.flight) == 0 && !slices.Contains(w.busy, l) {
		w.busy = append(w.busy, l)
	}
	hosts := [2]string{l.from.host, l.to.host}
	held := w.sickLinks[hosts].draw(w.random) + max(l.busyUntil-w.Now(), 0)
	l.flight = append(l.flight, message{due: w.Now() + w.delay() + w.distances[hosts] + held, do: do, isHeld: held > 0})
}

// delay returns how much later than the next turn a message arrives.
func (w *World) delay() time.Duration {
	switch n := w.random.IntN(5000); {
	case n == 0 && !w.noStalls:
		return time.Duration(w.random.Int64N(int64(200 * time.Millisecond)))
	case n < 100:
		return time.Duration(w.random.Int64N(int64(5 * time.Millisecond)))
	default:
		return 0
	}
}

// flows reports whether the lane's messages are moving.
func (l *Lane) flows() bool {
	w := l.from.w
	switch {
	case l.from.paused, l.to.paused, w.cuts[[2]string{l.from.host, l.to.host}]:
		return false
	case l.to.silent:
		return w.runs(l.to.host)
	default:
		return true
	}
}

// isUrgent reports whether the world must take short steps for the lane. It need not while a sickness holds the first
// message back, which makes long sicknesses cheap.
func (l *Lane) isUrgent() bool {
	isHeld := len(l.flight) > 0 && l.flight[0].isHeld
	return l.flows() && !isHeld && !l.to.awaitsShare()
}

// arrivals takes the functions that a process must call now.
func (w *World) arrivals(p *Process) []func() {
	w.mu.Lock()
	defer w.mu.Unlock()
	arrived := p.posted
	p.posted = nil
	w.random.Shuffle(len(w.busy), func(i, j int) { w.busy[i], w.busy[j] = w.busy[j], w.busy[i] })
	for _, l := range w.busy {
		switch {
		case l.from.silent, l.from.ended && l.to.ended:
			l.flight = nil
		case l.to.ended && l.flows():
			l.refuse()
		case l.to == p && l.flows():
			arrived = l.appendDue(arrived)
		}
	}
	w.busy = slices.DeleteFunc(w.busy, func(l *Lane) bool { return len(l.flight) == 0 })
	return arrived
}

func (l *Lane) refuse() {
	if l.refused != nil && len(l.flight) > 0 {
		l.from.posted = append(l.from.posted, l.refused)
	}
	l.flight = nil
}

func (l *Lane) appendDue(arrived []func()) []func() {
	for len(l.flight) > 0 && l.flight[0].due <= l.from.w.Now() {
		arrived = append(arrived, l.flight[0].do)
		l.flight = l.flight[1:]
	}
	return arrived
}
