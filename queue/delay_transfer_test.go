package queue

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// delayedMove is a model of a relocation with delayed messages. The size of a message's content is
// the message's name. The new group's clock is ahead by movedClock.
type delayedMove struct {
	t        *testing.T
	random   *rand.Rand
	old, new *side
	now      time.Duration
	due      map[uint32]time.Duration // of the messages that have not been ready yet
	names    uint32
	lastDue  time.Duration   // of the last message that became ready
	next     entry.MessageID // the carrier's position
}

const movedClock = time.Hour

func (p *delayedMove) apply(s *side, ops []byte) {
	if s == p.new {
		s.apply(p.now+movedClock, ops)
	} else {
		s.apply(p.now, ops)
	}
}

func appendNamed(ops []byte, name uint32) []byte {
	return append(AppendEnqueue(ops, []entry.QueueID{relocatedQueue}, int(name)), make([]byte, name)...)
}

func (p *delayedMove) publish(to *side) {
	delay := time.Duration(1+p.random.IntN(300)) * time.Millisecond
	p.names++
	p.due[p.names] = p.now + delay
	p.apply(to, appendNamed(AppendDelay(nil, Delay{For: delay}), p.names))
}

// tick lets time pass, and consumes the messages that become ready.
func (p *delayedMove) tick(sides ...*side) {
	p.now += time.Duration(p.random.IntN(10)) * time.Millisecond
	for _, s := range sides {
		p.apply(s, AppendDue(nil, relocatedQueue, maxDue))
		var ready []entry.Range
		s.m.Each(relocatedQueue, 0, func(m Message) bool {
			due, waits := p.due[m.Ref.Size]
			if !waits || due > p.now || due < p.lastDue {
				p.t.Fatalf("BROKEN PROMISE: message %d is ready at %v (first time: %v); want it once, at %v, and not after one of %v", m.Ref.Size, p.now, waits, due, p.lastDue)
			}
			delete(p.due, m.Ref.Size)
			p.lastDue, ready = due, entry.AppendID(ready, m.ID)
			return true
		})
		p.apply(s, AppendSettle(nil, relocatedQueue, ready))
	}
}

// carry carries a page. Sometimes the carrier dies before it removes the page, and the next one starts over.
func (p *delayedMove) carry() {
	page := p.old.m.DepartedDelayed(relocatedQueue, 0, p.next, 1+p.random.IntN(8))
	for _, d := range page {
		ops := AppendDueTime(AppendRelocated(nil, d.ID, 0, false), (d.Due+int64(movedClock))/millisecond)
		p.apply(p.new, appendNamed(ops, d.Ref.Size))
		p.next = d.ID + 1
	}
	if p.random.IntN(3) == 0 || len(page) == 0 {
		p.next = FirstDelayed
		return
	}
	p.apply(p.old, AppendCarried(nil, relocatedQueue, 0, p.next-1))
	p.apply(p.new, AppendCarried(nil, relocatedQueue, 0, maxDelayedID)) // This op names an earlier queue, so it does nothing.
}

func (s *side) restartFromCheckpoint() {
	var b bytes.Buffer
	must(s.m.Checkpoint(&b))
	m, err := Restore(&b)
	must(err)
	s.m, s.d = m, NewDispatcher(m)
}

func TestRelocationKeepsDelayedMessagesInTheOrderOfTheirTimes(t *testing.T) {
	for seed := range uint64(10) {
		p := &delayedMove{t: t, random: rand.New(rand.NewPCG(seed, 2)), old: newSide(), new: newSide(), due: map[uint32]time.Duration{}}
		p.apply(p.old, AppendCreate(nil, relocatedQueue, Settings{Vhost: "/", Name: "q"}))
		for range 60 {
			p.publish(p.old)
			p.tick(p.old)
		}
		adopt, _ := p.old.m.AppendAdopt(nil, relocatedQueue, 7)
		p.apply(p.new, AppendArrived(adopt, relocatedQueue))
		p.apply(p.old, AppendDepart(nil, relocatedQueue, 0))
		for len(p.old.m.DepartedDelayed(relocatedQueue, 0, 0, 1)) > 0 {
			p.publish(p.new)
			p.carry()
			p.tick(p.old, p.new)
			[]*side{p.old, p.new}[p.random.IntN(2)].restartFromCheckpoint()
		}
		p.apply(p.new, AppendDelayedArrived(nil, relocatedQueue))
		p.new.restartFromCheckpoint()
		if n := len(p.new.m.queues.find(relocatedQueue).arrival.arrivedIDs.Ranges()); n != 1 {
			t.Errorf("seed %d: the new group keeps %d ranges of former ids, want 1", seed, n)
		}
		for end := p.now + 310*time.Millisecond; p.now < end; {
			p.tick(p.new)
		}
		if len(p.due) > 0 {
			t.Fatalf("BROKEN PROMISE: seed %d: the messages %v never became ready", seed, p.due)
		}
	}
}

// The carried due times are a little too late, and each publish takes another time to reach the log.
func TestOneDeliveryTimeKeepsItsOrderAcrossRelocationAndRestore(t *testing.T) {
	const stamp = 60_000
	published := func(name uint32, late time.Duration) []byte {
		return appendNamed(AppendDelay(nil, Delay{For: stamp*time.Millisecond - time.Second + late, Stamp: stamp, Dated: true}), name)
	}
	carried := func(name uint32) []byte {
		return appendNamed(AppendStampedDueTime(AppendRelocated(nil, FirstDelayed+entry.MessageID(name), 0, false), stamp+20+int64(name), stamp), name)
	}
	create, old := AppendCreate(nil, relocatedQueue, Settings{}), newSide()
	old.apply(time.Second, slices.Concat(create, published(1, 0)))
	adopt, _ := old.m.AppendAdopt(nil, relocatedQueue, 7)
	arrived, ms := AppendDelayedArrived(AppendArrived(nil, relocatedQueue), relocatedQueue), time.Millisecond
	restored := appendNamed(AppendStampedDueTime(AppendRestored(nil, new(Backlogged)), stamp+20, stamp), 1)
	for name, steps := range map[string][][]byte{
		"after a relocation":  {adopt, carried(1), carried(2), arrived, published(3, ms), published(4, ms)},
		"during a relocation": {adopt, carried(1), published(3, ms), carried(2), arrived, published(4, ms)},
		"before the first":    {adopt, published(3, ms), published(4, 9*ms), carried(1), carried(2), arrived},
		"after a restore":     {create, restored, published(2, ms), published(3, 30*ms), published(4, ms)},
	} {
		s := newSide()
		for _, ops := range steps {
			s.apply(time.Second, ops)
			s.restartFromCheckpoint()
		}
		s.makeDue((stamp - 1) * ms)
		s.expectCounts(t, relocatedQueue, 0, 4)
		s.makeDue((stamp + 30) * ms)
		var names []uint32
		s.m.Each(relocatedQueue, 0, func(m Message) bool {
			names = append(names, m.Ref.Size)
			return true
		})
		if !slices.Equal(names, []uint32{1, 2, 3, 4}) {
			t.Errorf("BROKEN PROMISE: %s: got the messages %v, want 1 to 4", name, names)
		}
	}
}
