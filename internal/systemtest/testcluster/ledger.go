package testcluster

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// message identifies a message by its publisher and a sequence number that starts at 1.
type message struct {
	publisher int
	seq       uint32
}

func (m message) String() string {
	return fmt.Sprintf("message %d of publisher %d", m.seq, m.publisher+1)
}

// bodyHead is the size of the prefix of a body that identifies the message.
const bodyHead = 8

// encode returns the message's body. All bytes derive from the message's identity, so that decode
// detects a body that contains bytes of another message.
func (m message) encode(size int) []byte {
	body := make([]byte, max(size, bodyHead))
	binary.BigEndian.PutUint32(body, uint32(m.publisher))
	binary.BigEndian.PutUint32(body[4:], m.seq)
	for k := bodyHead; k < len(body); k++ {
		body[k] = byte(uint32(k) * (m.seq + 7))
	}
	return body
}

func decode(body []byte) (message, error) {
	if len(body) < bodyHead {
		return message{}, fmt.Errorf("the body of %d bytes is too short", len(body))
	}
	m := message{int(binary.BigEndian.Uint32(body)), binary.BigEndian.Uint32(body[4:])}
	for k := bodyHead; k < len(body); k++ {
		if body[k] != byte(uint32(k)*(m.seq+7)) {
			return m, fmt.Errorf("%v: byte %d of %d is damaged", m, k, len(body))
		}
	}
	return m, nil
}

// record is the history of one message. It takes only 20 bytes, since a long run has millions.
type record struct {
	published uint32 // ms since the start
	delivered uint32 // time of the last delivery, in ms since the start
	from, to  int32  // the publisher's connection, and the connection of the last delivery
	fate      fate
	count     uint8 // deliveries, capped at 255
	synced    bool  // whether an ack of the message is known to be on disk
	unflagged bool  // whether a delivery lacked the redelivered flag
}

type fate uint8

const (
	open fate = iota
	confirmed
	nacked
)

// interval is a period in which a broker was unhealthy. Its end time is 0 while the period lasts.
type interval struct{ from, until time.Duration }

// link is one connection of a client to a broker.
type link struct {
	broker int
	broken bool
	last   map[int]uint32 // each publisher's newest message that arrived in order
	newest uint32         // the latest time at which one of its deliveries was published, in ms since the start
	began  time.Duration
	// stale counts the bytes that it got after the pause which ended at resumed, although others had those messages.
	stale   int
	resumed time.Duration
}

// Ledger records the clients' publishes, confirms and deliveries, and detects broken guarantees. It
// is safe for concurrent use.
type Ledger struct {
	timeline *Timeline
	mu       struct {
		sync.Mutex
		records [][]record // indexed by publisher, then by seq-1
		links   []*link
		faults  [][]interval // by broker; an extra last element is for network faults between healthy brokers
		// For each broker: if its last fault was a pause, when all its threads stood still; otherwise the zero value.
		pauses   []interval
		counts   Counts
		shares   losses.Shares
		problems []string
		// suspected holds the first needless redelivered flags that no transfer of leadership excuses.
		suspected []needlessFlag
		// A transfer may have met the messages that were published until then.
		handsOverUntil time.Duration
		// With only one consumer at a time, not even a fault excuses a delivery out of order.
		oneConsumer bool
	}
}

// Counts summarizes a ledger.
type Counts struct {
	Published, Confirmed, Nacked, Delivered int
	// Synced counts messages whose ack is known to be on disk.
	Synced int
	// Returned counts legitimate redeliveries: the earlier delivery went to a client of an unhealthy
	// broker.
	Returned int
	// Flagged counts deliveries with the redelivered flag.
	Flagged int

	// Suspected counts first deliveries that had the redelivered flag although all brokers were healthy.
	// A leadership transfer causes this for messages in flight, if the queue has several consumers.
	Suspected int

	// Late counts old deliveries that reached a client of a recovered broker after another client had
	// received the message.
	Late int

	// These counts must be 0; see the package comment. Unflagged counts second deliveries without the flag.
	Lost, Duplicated, Unflagged, Resurrected, Reordered, Damaged, NackedLiving, Unconfirmed int
}

func (c Counts) bad() int {
	return c.Lost + c.Duplicated + c.Unflagged + c.Resurrected + c.Reordered + c.Damaged + c.NackedLiving + c.Unconfirmed
}

func (c Counts) String() string {
	var verdict string
	if c.bad() > 0 {
		verdict = systemtest.BrokenPromise
	}
	return verdict + fmt.Sprintf("%d published, %d confirmed, %d delivered, %d delivered again, %d flagged as redelivered (%d of them needlessly), %d late from before a fault, %d nacked; "+
		"lost %d, duplicated %d, repeated without the flag %d, resurrected %d, reordered %d, damaged %d, nacked by healthy brokers %d, never confirmed %d",
		c.Published, c.Confirmed, c.Delivered, c.Returned, c.Flagged, c.Suspected, c.Late, c.Nacked,
		c.Lost, c.Duplicated, c.Unflagged, c.Resurrected, c.Reordered, c.Damaged, c.NackedLiving, c.Unconfirmed)
}

func newLedger(timeline *Timeline, brokers int) *Ledger {
	l := &Ledger{timeline: timeline}
	l.mu.faults, l.mu.pauses = make([][]interval, brokers+1), make([]interval, brokers+1)
	l.mu.handsOverUntil = -1
	return l
}

// joined records that a broker has joined. It gets the next number after the existing brokers.
func (l *Ledger) joined() {
	l.mu.Lock()
	defer l.mu.Unlock()
	brokers := len(l.mu.faults) - 1 // The last element is for the links.
	l.mu.faults, l.mu.pauses = slices.Insert(l.mu.faults, brokers, nil), slices.Insert(l.mu.pauses, brokers, interval{})
}

// faulted records that a broker is unhealthy from now on.
func (l *Ledger) faulted(broker int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.pauses[broker] = interval{}
	faults := l.mu.faults[broker]
	now := l.timeline.now()
	if n := len(faults); n > 0 && (faults[n-1].until == 0 || faults[n-1].until >= now) {
		faults[n-1].until = 0
		return
	}
	l.mu.faults[broker] = append(faults, interval{from: now})
}

// healed records the end of a broker's fault.
func (l *Ledger) healed(broker int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.mu.faults[broker]); n > 0 {
		l.mu.faults[broker][n-1].until = l.timeline.now() + settleTime
	}
}

// standsStill records that all threads of a paused broker have stopped.
func (l *Ledger) standsStill(broker int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.pauses[broker].from = l.timeline.now()
}

// goesOn records that a broker resumes after a pause that was its only fault.
func (l *Ledger) goesOn(broker int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.pauses[broker].until = l.timeline.now()
}

// The well method reports whether a broker had no fault since the given time. REQUIRES: mu held.
func (l *Ledger) well(broker int, since time.Duration) bool {
	faults := l.mu.faults[broker]
	n := len(faults)
	return n == 0 || (faults[n-1].until != 0 && faults[n-1].until < since)
}

// allWell reports whether no broker and no link had a fault since the given time. REQUIRES: mu
// held.
func (l *Ledger) allWell(since time.Duration) bool {
	for b := range l.mu.faults {
		if !l.well(b, since) {
			return false
		}
	}
	return true
}

// LeadersHandOver records that leadership may be transferred from now on, while all brokers are healthy.
func (l *Ledger) LeadersHandOver() { l.handOverUntil(math.MaxInt64) }

// LeadersStay records that the transfers have ended.
func (l *Ledger) LeadersStay() { l.handOverUntil(l.timeline.now()) }

func (l *Ledger) handOverUntil(end time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.handsOverUntil = end
}

// publisher registers a publisher and returns its number.
func (l *Ledger) publisher() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.records = append(l.mu.records, nil)
	return len(l.mu.records) - 1
}

// connected registers a client's connection to a broker and returns its number.
func (l *Ledger) connected(broker int) int32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.links = append(l.mu.links, &link{broker: broker, began: l.timeline.now(), last: make(map[int]uint32)})
	return int32(len(l.mu.links) - 1)
}

// disconnected records that a connection is gone, so its pending confirms will never arrive.
func (l *Ledger) disconnected(connection int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.mu.links[connection]
	k.broken = true
	if l.well(k.broker, l.timeline.now()) {
		l.problem("a client lost its connection to the healthy broker b%d", k.broker+1)
	}
}

// publish records a message that is about to be published.
func (l *Ledger) publish(publisher int, connection int32) message {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.records[publisher] = append(l.mu.records[publisher], record{
		published: uint32(l.timeline.now().Milliseconds()), from: connection, to: -1,
	})
	l.mu.counts.Published++
	return message{publisher, uint32(len(l.mu.records[publisher]))}
}

// confirm records an ack or nack, and returns the time at which the message was published.
func (l *Ledger) confirm(m message, ack bool) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.mu.records[m.publisher][m.seq-1]
	if ack {
		r.fate = confirmed
		l.mu.counts.Confirmed++
		return millis(r.published)
	}
	r.fate = nacked
	l.mu.counts.Nacked++
	if l.well(l.mu.links[r.from].broker, millis(r.published)) {
		l.mu.counts.NackedLiving++
		l.problem("%v was nacked by b%d, which was healthy", m, l.mu.links[r.from].broker+1)
	}
	return millis(r.published)
}

func millis(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }

// deliver records a delivery. It returns the message, or the zero value if the body is damaged.
func (l *Ledger) deliver(connection int32, body []byte, redelivered bool) message {
	m, err := decode(body)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || m.publisher >= len(l.mu.records) || m.seq == 0 || int(m.seq) > len(l.mu.records[m.publisher]) {
		l.mu.counts.Damaged++
		l.problem("a delivery is damaged: %v (error: %v)", m, err)
		return message{}
	}
	r, to, now := &l.mu.records[m.publisher][m.seq-1], l.mu.links[connection], l.timeline.now()
	to.newest = max(to.newest, r.published)
	l.mu.counts.Delivered++
	if redelivered {
		l.mu.counts.Flagged++
	}
	switch {
	case r.synced:
		l.mu.counts.Resurrected++
		l.problem("%v came back after its ack was synced", m)
	case l.mu.oneConsumer && m.seq <= to.last[m.publisher]:
		l.mu.counts.Reordered++
		l.problem("%v came to the only consumer after that publisher's message %d, want publish order", m, to.last[m.publisher])
	case r.count > 0:
		l.again(m, r, connection, redelivered, len(body))
	case redelivered && l.allWell(millis(r.published)):
		l.mu.counts.Suspected++
		if len(l.mu.suspected) < maxSuspected && millis(r.published) > l.mu.handsOverUntil {
			l.mu.suspected = append(l.mu.suspected, needlessFlag{m, to.broker, millis(r.published), now})
		}
	case redelivered:
	case m.seq > to.last[m.publisher]:
		to.last[m.publisher] = m.seq
	case r.fate == nacked, r.fate == open && l.mu.links[r.from].broken:
		l.mu.shares.Count(losses.StoredLate, 1)
	default:
		l.mu.counts.Reordered++
		l.problem("%v came to b%d after that publisher's message %d, want publish order", m, to.broker+1, to.last[m.publisher])
	}
	if l.mu.oneConsumer {
		to.last[m.publisher] = m.seq
	}
	r.to, r.delivered = connection, uint32(now.Milliseconds())
	r.unflagged = r.unflagged || !redelivered
	r.count = uint8(min(int(r.count)+1, 255))
	return m
}

// synced records that the acks of some messages are on disk.
func (l *Ledger) synced(acked []message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range acked {
		if m != (message{}) {
			l.mu.records[m.publisher][m.seq-1].synced = true
			l.mu.counts.Synced++
		}
	}
}

// forgetDeliveries makes the ledger expect every confirmed message once more.
func (l *Ledger) forgetDeliveries() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, records := range l.mu.records {
		for i := range records {
			records[i].count = 0
			records[i].unflagged = false
		}
	}
}

// problem records a broken guarantee. REQUIRES: mu held.
func (l *Ledger) problem(format string, args ...any) {
	if len(l.mu.problems) < 20 {
		l.mu.problems = append(l.mu.problems, fmt.Sprintf("%9.3f  %s", l.timeline.now().Seconds(), fmt.Sprintf(format, args...)))
	}
}

// outstanding counts the confirmed messages that are not delivered yet, and the messages that still
// await a confirm.
func (l *Ledger) outstanding() (undelivered, unconfirmed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, records := range l.mu.records {
		for i := range records {
			r := &records[i]
			if r.count == 0 && r.fate == confirmed {
				undelivered++
			}
			if r.fate == open && !l.mu.links[r.from].broken {
				unconfirmed++
			}
		}
	}
	return undelivered, unconfirmed
}

// counts returns the counts so far.
func (l *Ledger) counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.counts
}

// Judge returns the counts and the broken guarantees. Call it after everything is consumed.
func (l *Ledger) Judge() (Counts, []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p, records := range l.mu.records {
		for i := range records {
			r, m := &records[i], message{p, uint32(i + 1)}
			if r.count == 0 && r.fate == confirmed {
				l.mu.counts.Lost++
				l.problem("%v, published at %.3f through b%d, was confirmed and is lost", m, millis(r.published).Seconds(), l.mu.links[r.from].broker+1)
			}
			if r.fate == open && !l.mu.links[r.from].broken {
				l.mu.counts.Unconfirmed++
				l.problem("%v, published at %.3f through b%d, was never confirmed", m, millis(r.published).Seconds(), l.mu.links[r.from].broker+1)
			}
		}
	}
	problems := slices.Clone(l.mu.problems)
	for _, f := range l.mu.suspected[:min(len(l.mu.suspected), 10)] {
		problems = append(problems, f.String())
	}
	if n := l.mu.counts.bad(); n > 0 && len(problems) == 0 {
		problems = append(problems, l.mu.counts.String())
	}
	return l.mu.counts, problems
}

// SoFar returns the counts and problems found so far.
func (l *Ledger) SoFar() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string{l.mu.counts.String()}, l.mu.problems...)
}
