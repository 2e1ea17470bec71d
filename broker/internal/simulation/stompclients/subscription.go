package stompclients

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// subscription holds the deliveries that the program has not settled yet.
type subscription struct {
	*session
	id         string
	cumulative bool
	prefetch   int
	held       []delivery // in the order of their arrival
	unsettled  int        // held, and those that wait in an open transaction
}

// delivery is a MESSAGE. One from a stream has the ledger's zero value, which records nothing.
type delivery struct {
	ledger.Delivery
	header string // names it in an ACK
}

// verdict is a way to settle a delivery.
type verdict struct {
	head    string
	record  func(ledger.Delivery)
	removes bool // the message leaves its queue
}

var (
	ack    = verdict{"ACK", ledger.Delivery.Acked, true}
	reject = verdict{"NACK requeue:false", ledger.Delivery.Rejected, true}
	// A NACK requeues by default.
	requeues = []verdict{{"NACK", ledger.Delivery.Requeued, false}, {"NACK requeue:true", ledger.Delivery.Requeued, false}}
)

// settlement is an ACK or a NACK, with all deliveries that it settles.
type settlement struct {
	verdict
	deliveries []delivery
}

// subscribe sends SUBSCRIBE with further headers. got passes each MESSAGE to the ledger.
func (s *session) subscribe(q *ledger.Queue, headers string, o outcome, got func(frame) ledger.Delivery) *subscription {
	sub := &subscription{session: s, id: "s" + strconv.Itoa(s.newNumber()), cumulative: s.Chance(2)}
	sub.prefetch = stage.Pick(s.Actor, []int{2, 10, 50})
	mode := "client-individual"
	if sub.cumulative {
		mode = "client"
	}
	s.receivers[sub.id] = func(f frame) {
		sub.held = append(sub.held, delivery{got(f), ackHeader(s.version, f)})
		sub.unsettled++
		if sub.unsettled > sub.prefetch {
			s.Failf("has %d unacked messages of %s, but a prefetch of %d", sub.unsettled, q.Name, sub.prefetch)
		}
	}
	head := fmt.Sprintf("SUBSCRIBE id:%s destination:/amq/queue/%s ack:%s prefetch-count:%d%s", sub.id, q.Name, mode, sub.prefetch, headers)
	s.Tell("sends %s", head)
	s.ask(o, head)
	return sub
}

// unsubscribe leaves the held messages to the broker. No MESSAGE may follow the receipt.
func (sub *subscription) unsubscribe(consumer *ledger.Consumer) {
	consumer.Leaves()
	sub.ask(func(promised bool) {
		delete(sub.receivers, sub.id)
		if promised {
			consumer.Closed()
		}
	}, "UNSUBSCRIBE id:"+sub.id)
	sub.awaitReceipts(0)
}

// take removes any held delivery. With ack:client, all earlier ones go with it. REQUIRES: one is held.
func (sub *subscription) take(v verdict) settlement {
	to := 1 + sub.IntN(len(sub.held))
	from := to - 1
	if sub.cumulative {
		from = 0
	}
	taken := slices.Clone(sub.held[from:to])
	sub.held = slices.Delete(sub.held, from, to)
	return settlement{v, taken}
}

func (sub *subscription) anyVerdict() verdict {
	switch {
	case sub.Misbehaves(20):
		return stage.Pick(sub.Actor, requeues)
	case sub.Misbehaves(20):
		return reject
	default:
		return ack
	}
}

// settle sends an ACK or a NACK outside of a transaction.
func (sub *subscription) settle(s settlement, wantsReceipt bool) {
	sub.release(s)
	decide := func(promised bool) { sub.decide(s, promised) }
	if wantsReceipt {
		sub.cover(decide, s.frameHead())
	} else {
		sub.post(decide, s.frameHead())
	}
}

// release must precede the frame with which the settlement takes effect.
func (sub *subscription) release(s settlement) {
	sub.unsettled -= len(s.deliveries)
	for _, d := range s.deliveries {
		s.record(d.Delivery)
	}
}

func (s settlement) frameHead() string {
	return s.head + " " + s.deliveries[len(s.deliveries)-1].header
}

// decide tells the ledger of a receipt, or of the ERROR in its place.
func (s *session) decide(settled settlement, promised bool) {
	for _, d := range settled.deliveries {
		switch {
		case !settled.removes:
		case promised:
			d.AckStored()
		case !s.ended:
			d.AckRefused()
		}
	}
}
