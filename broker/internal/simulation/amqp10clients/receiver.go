package amqp10clients

import (
	"cmp"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// receiver consumes from the shared queues, with several links on one session.
type receiver struct {
	*session
	inlets []*inlet
	held   []holding // by ascending delivery-id
}

// inlet is a link on which a receiver consumes.
type inlet struct {
	*link
	queue    *ledger.Queue
	consumer *ledger.Consumer
	prefetch uint32
	faults   int  // before its attach
	served   bool // in the phase Calm
}

// holding is a delivery without an outcome.
type holding struct {
	*arrival
	inlet    *inlet
	delivery ledger.Delivery
}

func playReceiver(a *stage.Actor) {
	for a.Working() {
		c := connect(a)
		for !c.over && a.Working() {
			r := &receiver{session: c.begin(anyWindow(a))}
			r.work()
			if a.Misbehaves(2) {
				break
			}
			r.closeInOrder(r.end, r.inlets...)
		}
		c.leave()
	}
}

func (r *receiver) work() {
	for range 1 + r.IntN(3) {
		r.attachInlet()
	}
	for !r.over && r.Working() && !r.Misbehaves(60) {
		for _, in := range r.inlets {
			in.topUp(in.prefetch)
		}
		r.linger(time.Millisecond, 150*time.Millisecond)
		r.collect()
		r.settleSome()
		r.vary(stage.Pick(r.Actor, r.inlets))
		r.collect()
		if !slices.ContainsFunc(r.inlets, func(in *inlet) bool { return !in.served }) && !r.over {
			r.Progress()
		}
	}
	r.awaitSettlements()
}

func (r *receiver) attachInlet() {
	if r.over {
		return
	}
	q := stage.Pick(r.Actor, r.Queues)
	in := &inlet{queue: q, prefetch: stage.Pick(r.Actor, []uint32{1, 5, 30, 300}), faults: r.Faults()}
	in.consumer = r.socket.Record.Consumer(q)
	in.link = r.receiver(address(queueAddress(q.Name)), nil)
	r.inlets = append(r.inlets, in)
}

// vary sometimes drains, stops or replaces a link. After the storm it leaves the links of busy queues alone,
// because a drain could repair credit that a broker has lost.
func (r *receiver) vary(in *inlet) {
	switch {
	case r.Phase() == stage.Calm && !in.served && r.mayGetNothing(in.queue):
		in.served = in.drain(1)
	case r.Misbehaves(8):
		if in.drain(uint32(r.IntN(5))) && r.Faults() > in.faults {
			r.Reach(drainedUnderAFault)
		}
	case r.Misbehaves(15):
		in.stop()
	case r.Misbehaves(15):
		r.detachInlet(in)
		r.attachInlet()
	}
}

// mayGetNothing reports whether a consumer of the queue can be idle for long.
func (r *receiver) mayGetNothing(q *ledger.Queue) bool {
	return q.SingleActive || slices.ContainsFunc(r.Queues, func(source *ledger.Queue) bool { return source.Dead == q })
}

// detachInlet leaves it to the broker to requeue the link's unsettled messages.
func (r *receiver) detachInlet(in *inlet) {
	r.closeInOrder(in.detach, in)
	before := len(r.held)
	r.held = slices.DeleteFunc(r.held, func(h holding) bool { return h.inlet == in })
	if in.detached && len(r.held) < before {
		r.Reach(detachedUnsettled)
	}
	r.inlets = slices.DeleteFunc(r.inlets, func(other *inlet) bool { return other == in })
}

// closeInOrder ends a link or the session. Unless the connection is over then, the broker has answered.
func (r *receiver) closeInOrder(end func(), inlets ...*inlet) {
	defer r.collect()
	if r.over {
		return
	}
	for _, in := range inlets {
		in.consumer.Leaves()
	}
	end()
	if r.over {
		return
	}
	for _, in := range inlets {
		in.consumer.Closed()
	}
}

// collect tells the ledger what has arrived.
func (r *receiver) collect() {
	for _, in := range r.inlets {
		for _, m := range in.take() {
			r.held = append(r.held, holding{m, in, in.consumer.Got(m.Data, m.isRedelivered())})
			in.served = r.Phase() >= stage.Calm
		}
	}
	slices.SortFunc(r.held, func(a, b holding) int { return cmp.Compare(a.id, b.id) })
}

// settleSome settles ranges in any order, and often leaves some deliveries for later.
func (r *receiver) settleSome() {
	for !r.over && len(r.held) > 0 && !r.Misbehaves(6) {
		first := 0
		if r.Chance(3) {
			first = r.IntN(len(r.held))
		}
		end := first + 1
		for end < len(r.held) && r.held[end].id == r.held[end-1].id+1 && !r.Chance(8) {
			end++
		}
		r.dispose(r.held[first:end])
		r.held = slices.Delete(r.held, first, end)
	}
}

// dispose sends one outcome for deliveries with consecutive ids.
func (r *receiver) dispose(run []holding) {
	outcome, record := accepted, ledger.Delivery.Acked
	waits := r.Chance(4)
	promises := false
	switch {
	case r.Misbehaves(8):
		outcome, record = stage.Pick(r.Actor, []described{released, modified, failed}), ledger.Delivery.Requeued
	case r.Misbehaves(12):
		outcome, record = stage.Pick(r.Actor, []described{rejected, undeliverable}), ledger.Delivery.Rejected
	default:
		promises = waits
	}
	var arrivals []*arrival
	for _, h := range run {
		record(h.delivery)
		arrivals = append(arrivals, h.arrival)
		if promises {
			h.onSettled = func() {
				r.Reach(settledByBroker)
				h.delivery.AckStored()
			}
		}
	}
	if waits {
		r.propose(outcome, arrivals...)
	} else {
		r.settle(outcome, arrivals...)
	}
}
