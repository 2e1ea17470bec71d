package queue

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// move simulates moving a queue to another group while a client holds some of its messages.
type move struct {
	t        *testing.T
	random   *rand.Rand
	old, now *side
	bodies   map[string]int // maps each body to its position in publish order
	plain    int            // position of the last message consumed without the redelivered flag
	consumed int
}

// side is one of the two groups in a relocation.
type side struct {
	m        *Machine
	d        *Dispatcher
	contents map[entry.Ref]string
}

const (
	relocatedQueue = entry.QueueID(1)
	client         = ChannelID(1)
	mover          = ChannelID(2)
)

func newSide() *side {
	m := NewMachine()
	d := NewDispatcher(m)
	d.Recovered()
	return &side{m, d, map[entry.Ref]string{}}
}

func (s *side) apply(now time.Duration, ops []byte) *Effects {
	payload := AppendSubmission(AppendBatch(nil, int64(now)), 0, 0, ops)
	fx := new(Effects)
	must(s.m.Apply(s.m.current.index+1, payload, fx))
	var b Batch
	must(b.Open(payload))
	for b.NextSubmission() {
		for op := (Op{}); b.NextOp(&op); {
			if op.enqueues() || op.Kind == Copy {
				s.contents[entry.Ref{Index: s.m.current.index, Offset: op.Offset, Size: op.Size}] = string(payload[op.Offset : op.Offset+op.Size])
			}
		}
	}
	s.d.Applied(fx)
	return fx
}

func (s *side) dispatch() (given []Delivery) {
	for range 2 { // Some messages wait for the high-water mark to rise.
		s.d.DispatchPending(func(d Delivery) { given = append(given, d) })
		if ops := s.d.AppendReserves(nil); len(ops) > 0 {
			s.apply(0, ops)
		}
	}
	return given
}

func one(id entry.MessageID) []entry.Range { return []entry.Range{{First: id, Last: id}} }

func (p *move) publish(to *side, n int) {
	body := fmt.Sprint(len(p.bodies) + 1)
	p.bodies[body] = len(p.bodies) + 1
	to.apply(0, append(AppendEnqueue(nil, []entry.QueueID{relocatedQueue}, len(body)), body...))
	if n > 1 {
		p.publish(to, n-1)
	}
}

// consume records a delivery, and checks that it is in order or marked as redelivered.
func (p *move) consume(from *side, d Delivery) {
	body := from.contents[d.Ref]
	number, there := p.bodies[body]
	if !there {
		p.t.Fatalf("message %d, %s, was delivered again, want it once", d.Message, body)
	}
	delete(p.bodies, body)
	p.bodies["-"+body] = number // Keep the map's size, because move.publish derives the next number from it.
	p.consumed++
	if !d.Redelivered {
		if number < p.plain {
			p.t.Fatalf("message %d was delivered after message %d, want ascending order", number, p.plain)
		}
		p.plain = number
	}
}

// carry moves some messages from the old group to the new one. It sometimes sends a message twice.
func (p *move) carry() {
	for _, d := range p.old.dispatch() {
		if d.Channel != mover {
			p.t.Fatalf("message %d went to the detached client, want it to go to the consumer that copies the queue", d.Message)
		}
		body := p.old.contents[d.Ref]
		op := append(AppendEnqueue(AppendRelocated(nil, d.Message, d.Deliveries, d.Redelivered), []entry.QueueID{relocatedQueue}, len(body)), body...)
		for range 1 + p.random.IntN(2) {
			p.now.apply(0, op)
		}
		p.old.d.Credit(d.Consumer, 1)
		p.old.d.Settle(mover, relocatedQueue, one(d.Message))
		p.old.apply(0, AppendSettle(nil, relocatedQueue, one(d.Message)))
	}
}

// restart restarts the new group from a checkpoint.
func (p *move) restart() {
	var before, after bytes.Buffer
	must(p.now.m.Checkpoint(&before))
	m, err := Restore(bytes.NewReader(before.Bytes()))
	must(err)
	must(m.Checkpoint(&after))
	if !bytes.Equal(before.Bytes(), after.Bytes()) {
		p.t.Fatal("the checkpoint of the restored state differs from the original")
	}
}

func TestRelocationKeepsAllMessagesInOrder(t *testing.T) {
	for seed := range uint64(300) {
		p := &move{t: t, random: rand.New(rand.NewPCG(seed, 1)), old: newSide(), now: newSide(), bodies: map[string]int{}}
		p.old.apply(0, AppendCreate(nil, relocatedQueue, Settings{Vhost: "/", Name: "q"}))
		p.publish(p.old, 1+p.random.IntN(40))
		must(p.old.d.Attach(Consumer{ID: 1, Channel: client, Queue: relocatedQueue, Prefetch: uint32(1 + p.random.IntN(10))}))
		held := p.old.dispatch()
		p.old.d.Detach(1)

		ops, ok := p.old.m.AppendAdopt(nil, relocatedQueue, 7)
		must(checkOps(ops))
		if !ok {
			t.Fatal("AppendAdopt did not find the queue")
		}
		p.now.apply(0, ops)
		must(p.now.d.Attach(Consumer{ID: 1, Channel: client, Queue: relocatedQueue}))
		must(p.old.d.Attach(Consumer{ID: 2, Channel: mover, Queue: relocatedQueue, Prefetch: uint32(1 + p.random.IntN(5))}))
		p.publish(p.now, 1+p.random.IntN(10))
		arrived := false
		for len(held) > 0 || !arrived || p.old.m.queues.find(relocatedQueue).messages.live > 0 {
			if p.random.IntN(3) == 0 {
				p.restart()
			}
			if n := len(held); n > 0 && p.random.IntN(2) == 0 { // The client acks or requeues a message in the old group.
				d := held[n-1]
				held = held[:n-1]
				if p.random.IntN(2) == 0 {
					p.consume(p.old, Delivery{Ref: d.Ref, Redelivered: true})
					p.old.d.Settle(client, relocatedQueue, one(d.Message))
					p.old.apply(0, AppendSettle(nil, relocatedQueue, one(d.Message)))
				} else {
					p.old.d.Requeue(client, relocatedQueue, one(d.Message))
					p.old.apply(0, AppendRequeue(nil, relocatedQueue, one(d.Message)))
				}
			}
			p.carry()
			if !arrived && p.old.d.Ready(relocatedQueue) == 0 {
				arrived = true
				p.now.apply(0, AppendArrived(nil, relocatedQueue))
			}
			for _, d := range p.now.dispatch() {
				p.consume(p.now, d)
				p.now.d.Credit(1, 1)
			}
		}
		if left := len(p.bodies) - p.consumed; left != 0 {
			t.Fatalf("seed %d: %d messages were not consumed, want 0", seed, left)
		}
	}
}

func TestNewMessagesWaitForRelocatedMessages(t *testing.T) {
	for _, single := range []bool{false, true} {
		old, now := newSide(), newSide()
		old.apply(0, AppendCreate(nil, relocatedQueue, Settings{Vhost: "/", Name: "q", SingleActive: single}))
		old.apply(0, append(AppendEnqueue(nil, []entry.QueueID{relocatedQueue}, 3), "old"...))
		ops, _ := old.m.AppendAdopt(nil, relocatedQueue, 7)
		now.apply(0, ops)
		must(now.d.Attach(Consumer{ID: 1, Channel: client, Queue: relocatedQueue}))
		now.apply(0, append(AppendEnqueue(nil, []entry.QueueID{relocatedQueue}, 3), "new"...))
		if given := now.dispatch(); len(given) != 0 {
			t.Errorf("SingleActive = %v: delivered %+v before the old message arrived, want nothing", single, given)
		}
		now.apply(0, append(AppendEnqueue(AppendRelocated(nil, 1, 2, true), []entry.QueueID{relocatedQueue}, 3), "old"...))
		given := now.dispatch()
		if want := 1; single != (len(given) == 0) || (!single && (len(given) != want || given[0].Deliveries != 2 || !given[0].Redelivered)) {
			t.Errorf("SingleActive = %v: delivered %+v before Arrived; want nothing with SingleActive, and one redelivery with count 2 without it", single, given)
		}
		now.apply(0, AppendArrived(nil, relocatedQueue))
		given = append(given, now.dispatch()...)
		if len(given) != 2 || now.contents[given[0].Ref] != "old" || now.contents[given[1].Ref] != "new" {
			t.Errorf("SingleActive = %v: delivered %+v, want the old message, then the new one", single, given)
		}
	}
}

// The active consumer stays active when its queue moves, even if another consumer reattaches first.
func TestRelocationKeepsTheActiveConsumer(t *testing.T) {
	old, now := newSide(), newSide()
	old.apply(0, AppendCreate(nil, relocatedQueue, Settings{Vhost: "/", Name: "q", SingleActive: true}))
	for id := ConsumerID(1); id <= 2; id++ {
		must(old.d.Attach(Consumer{ID: id, Channel: client, Queue: relocatedQueue}))
	}
	old.d.Detach(1) // Consumer 2 is active now.
	old.d.NewlyActive(func(ConsumerID) {})
	must(old.d.Attach(Consumer{ID: 3, Channel: client, Queue: relocatedQueue}))
	ops, _ := old.m.AppendAdopt(nil, relocatedQueue, 7)
	now.apply(0, ops)
	for _, id := range []ConsumerID{3, 2} {
		must(now.d.Attach(Consumer{ID: id, Channel: client, Queue: relocatedQueue, Precedence: old.d.Precedence(id)}))
	}
	now.apply(0, append(AppendEnqueue(nil, []entry.QueueID{relocatedQueue}, 3), "new"...))
	now.apply(0, AppendArrived(nil, relocatedQueue))
	var active []ConsumerID
	now.d.NewlyActive(func(id ConsumerID) { active = append(active, id) })
	if given := now.dispatch(); len(given) != 1 || given[0].Consumer != 2 || !slices.Equal(active, []ConsumerID{2}) {
		t.Errorf("delivered %+v, newly active consumers %v; want one delivery to consumer 2, and only consumer 2 activated", given, active)
	}
}

// A producer's retry is recognized even though the first attempt went to another group.
func TestPublishesAreDeduplicatedAfterRelocation(t *testing.T) {
	old, now := newSide(), newSide()
	old.apply(time.Minute, AppendCreate(AppendCreate(nil, relocatedQueue, Settings{Vhost: "/", Name: "q"}), 2, Settings{Vhost: "/"}))
	old.apply(time.Minute, publishes([]entry.QueueID{relocatedQueue}, "p", 1, 2, 9000))
	ops, _ := old.m.AppendAdopt(nil, relocatedQueue, 7)
	now.apply(2*time.Minute, AppendCreate(ops, 3, Settings{Vhost: "/"}))
	fx := now.apply(2*time.Minute, publishes([]entry.QueueID{relocatedQueue, 3}, "p", 9000, 9001))
	there := func(q entry.QueueID) int { return now.m.queues.find(q).messages.live }
	if there(relocatedQueue) != 1 || there(3) != 2 || fx.Duplicates != 1 {
		t.Errorf("got %d messages in the relocated queue, %d in the other queue and %d duplicates, want 1, 2 and 1", there(relocatedQueue), there(3), fx.Duplicates)
	}
	if fx = now.apply(2*time.Minute, publishes([]entry.QueueID{relocatedQueue}, "p", 3)); len(fx.TooOld) != 1 || there(relocatedQueue) != 1 {
		t.Errorf("a publish below the former group's window has effects %+v, want TooOld", fx)
	}
	again, _ := now.m.AppendAdopt(nil, relocatedQueue, 8)
	third := newSide()
	third.apply(3*time.Minute, again)
	third.apply(3*time.Minute, publishes([]entry.QueueID{relocatedQueue}, "p", 9000, 9001, 9002))
	if n := third.m.queues.find(relocatedQueue).messages.live; n != 1 {
		t.Errorf("the queue has %d messages after its second relocation, want 1", n)
	}
	third.apply(3*time.Minute+producerMemory, publishes([]entry.QueueID{relocatedQueue}, "p", 3))
	if q := third.m.queues.find(relocatedQueue); q.messages.live != 2 || q.arrival.producers != nil {
		t.Error("the former group's producers are still remembered after a day")
	}
}

// The op Abandon removes a queue that was relocated to another group, but not a queue that has come back.
func TestAStaleAbandonIsIgnored(t *testing.T) {
	old, now := newSide(), newSide()
	old.apply(0, AppendCreate(nil, relocatedQueue, Settings{Vhost: "/", Name: "q"}))
	there, _ := old.m.AppendAdopt(nil, relocatedQueue, 7)
	now.apply(0, there)
	back, _ := now.m.AppendAdopt(nil, relocatedQueue, 8)
	if fx := old.apply(0, back); len(fx.Results[0].Ops) != 1 || fx.Results[0].Ops[0].Code != Exists || old.m.queues.find(relocatedQueue).number() != 0 {
		t.Errorf("Adopt of an existing queue has results %+v, want Exists and the queue unchanged", fx.Results)
	}
	old.apply(0, append(AppendAbandon(nil, relocatedQueue, 0), back...))
	old.apply(0, AppendAbandon(nil, relocatedQueue, 0))
	if old.m.queues.find(relocatedQueue) == nil {
		t.Error("a stale Abandon removed the queue that was relocated back")
	}
	now.apply(0, AppendAbandon(nil, relocatedQueue, 7))
	if now.m.queues.find(relocatedQueue) != nil {
		t.Error("Abandon did not remove the queue that was relocated away")
	}
}
