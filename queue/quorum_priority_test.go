package queue

import (
	"bytes"
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// These tests follow RabbitMQ 4.3's documentation, page "Priority Support in Queues".

const quorumID entry.QueueID = 7

const noPriority = -1

// rankedMessage is a message in the model. The size of its content is its number.
type rankedMessage struct{ number, priority int }

// priorityModel compares a queue that has QuorumPriorities with a sorted list.
type priorityModel struct {
	t         *testing.T
	m         *Machine
	d         *Dispatcher
	enabled   bool
	published int
	ready     []rankedMessage
}

func newPriorityModel(t *testing.T, create []byte, enabled bool) *priorityModel {
	p := &priorityModel{t: t, m: NewMachine(), enabled: enabled}
	p.d = NewDispatcher(p.m)
	p.apply(create)
	return p
}

func (p *priorityModel) apply(ops []byte) {
	var fx Effects
	if err := p.m.Apply(p.m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), &fx); err != nil {
		p.t.Fatal(err)
	}
	p.d.Applied(&fx)
}

// enqueue applies the given ops, followed by an enqueue of the message with the given number.
func (p *priorityModel) enqueue(ops []byte, number, priority int) {
	if priority != noPriority {
		ops = AppendPriority(ops, uint8(priority))
	}
	p.apply(append(AppendEnqueue(ops, []entry.QueueID{quorumID}, number), make([]byte, number)...))
}

func (p *priorityModel) publish(priority int) {
	p.published++
	p.enqueue(nil, p.published, priority)
	if priority == noPriority || !p.enabled {
		priority = 4
	}
	p.ready = append(p.ready, rankedMessage{p.published, min(priority, 31)})
	slices.SortStableFunc(p.ready, func(a, b rankedMessage) int { return cmp.Compare(b.priority, a.priority) })
}

// get takes the next message, and acks or requeues it.
func (p *priorityModel) get(requeue bool) {
	d, left, ok := p.d.Get(quorumID, 1, false)
	if !ok && left > 0 {
		p.apply(p.d.AppendReserves(nil))
		d, _, ok = p.d.Get(quorumID, 1, false)
	}
	if ok != (len(p.ready) > 0) || (ok && int(d.Ref.Size) != p.ready[0].number) {
		p.t.Fatalf("BROKEN PROMISE: got message %d (found: %v), want the first of %v", d.Ref.Size, ok, p.ready)
	}
	one := []entry.Range{{First: d.Message, Last: d.Message}}
	switch {
	case !ok:
	case requeue:
		p.d.Requeue(1, quorumID, one)
		p.apply(AppendRequeue(nil, quorumID, one))
	default:
		p.d.Settle(1, quorumID, one)
		p.apply(AppendSettle(nil, quorumID, one))
		p.ready = p.ready[1:]
	}
}

// browse reads the queue in pages of one message, checks the order, and returns the messages.
func (p *priorityModel) browse() (all []Browsed) {
	for after, more := entry.MessageID(0), true; more; {
		more = false
		p.d.BrowseInOrder(quorumID, after, func(b Browsed) bool {
			all, after, more = append(all, b), b.ID, true
			return false
		})
	}
	if !slices.EqualFunc(all, p.ready, func(b Browsed, m rankedMessage) bool { return int(b.Ref.Size) == m.number }) {
		p.t.Fatalf("BROKEN PROMISE: browsing shows %v, want %v", all, p.ready)
	}
	p.checkCounts()
	return all
}

// checkCounts checks ReadyByPriority. A queue that has only the default priority may report nothing.
func (p *priorityModel) checkCounts() {
	got, want := p.d.ReadyByPriority(quorumID), make(map[uint8]uint64)
	for _, m := range p.ready {
		want[uint8(m.priority)]++
	}
	if got == nil {
		delete(want, defaultPriority)
	}
	if !maps.Equal(got, want) {
		p.t.Fatalf("the ready messages by priority are %v, want %v", got, want)
	}
}

func (p *priorityModel) restart() {
	var b bytes.Buffer
	err := p.m.Checkpoint(&b)
	if err == nil {
		p.m, err = Restore(&b)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	p.d = NewDispatcher(p.m)
	p.d.Recovered()
}

// relocate carries the queue to a new machine. A message with the given priority is published first.
func (p *priorityModel) relocate(priority int) {
	adopt, _ := p.m.AppendAdopt(nil, quorumID, 1)
	messages, former := p.browse(), slices.Clone(p.ready)
	p.m = NewMachine()
	p.d = NewDispatcher(p.m)
	p.apply(adopt)
	p.publish(priority)
	p.restart()
	for i, m := range messages {
		p.enqueue(AppendRelocated(nil, m.ID, m.Deliveries, m.Redelivered), former[i].number, former[i].priority)
	}
	p.apply(AppendArrived(nil, quorumID))
}

func TestQuorumPrioritiesMatchASortedList(t *testing.T) {
	priorities := []int{noPriority, noPriority, noPriority, noPriority, 4, 4, 0, 3, 5, 30, 31, 200}
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		p := newPriorityModel(t, AppendCreate(nil, quorumID, Settings{QuorumPriorities: seed%2 == 0}), seed%2 == 0)
		for range 100 {
			switch n, priority := random.IntN(30), priorities[random.IntN(len(priorities))]; {
			case n < 13:
				p.publish(priority)
			case n < 23:
				p.get(n < 16)
			case n < 25:
				p.restart()
			case n < 27:
				p.relocate(priority)
			case n < 29: // The format level has risen, or a policy has changed.
				p.apply(AppendConfigure(nil, quorumID, Settings{QuorumPriorities: !p.enabled}))
				p.enabled = true
			default:
				upto, except := p.d.PurgeArguments(quorumID)
				p.ready = nil
				p.publish(priority) // The purge spares this later message.
				p.apply(AppendPurge(nil, quorumID, upto, except))
			}
			p.browse()
		}
	}
}

func TestQuorumQueueGetsLevelsOnlyWhenAMessageNeedsThem(t *testing.T) {
	p := newPriorityModel(t, AppendRecreate(nil, quorumID, Settings{QuorumPriorities: true}, time.Unix(5, 0)), true)
	p.publish(noPriority)
	p.publish(4)
	if info, _ := p.m.Queue(quorumID); len(info.Lower) > 0 {
		t.Errorf("the queue has %d more levels, want none", len(info.Lower))
	}
	p.publish(31)
	if id := p.browse()[0].ID; id == 1<<rankShift+1 {
		t.Errorf("a recreated queue repeats the id %d, want a new id", id)
	}
}

func TestFirstMessageOfAPriorityIsDeliveredWithATTLOfZero(t *testing.T) {
	p := newPriorityModel(t, AppendCreate(nil, quorumID, Settings{QuorumPriorities: true, Expires: true}), true)
	if err := p.d.Attach(Consumer{ID: 1, Channel: 1, Queue: quorumID}); err != nil {
		t.Fatal(err)
	}
	p.publish(9)
	delivered := 0
	for range 2 { // The first round only raises the high-water mark.
		p.d.AdvanceClock(10)
		p.d.DispatchPending(func(Delivery) { delivered++ })
		p.d.Removable(func(entry.QueueID, Cause, []entry.Range) {})
		p.apply(p.d.AppendReserves(nil))
	}
	if delivered != 1 {
		t.Errorf("got %d deliveries, want 1", delivered)
	}
}
