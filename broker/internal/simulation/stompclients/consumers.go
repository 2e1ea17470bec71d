package stompclients

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// consume works on one queue after another. It sends results, which the receipts of its acks cover.
func (p *program) consume(s *session) {
	for p.stays(s, 3) {
		q := stage.Pick(p.Actor, p.Queues)
		isRouted := slices.ContainsFunc(p.Routes, func(r *ledger.Route) bool { return slices.Contains(r.Queues, q) })
		mayStaySilent := q.SingleActive || !isRouted
		consumer := s.socket.Record.Consumer(q)
		started := func(promised bool) {
			if promised && mayStaySilent {
				p.Progress()
			}
		}
		sub := s.subscribe(q, "", started, func(f frame) ledger.Delivery {
			p.Progress()
			return consumer.Got([]byte(f.Body), f.Get("redelivered") == "true")
		})
		for p.stays(s, 25) && !(mayStaySilent && p.Chance(8)) {
			s.serve(0, 200*time.Millisecond)
			p.workOn(sub)
		}
		if s.ended || !p.Working() || p.Misbehaves(3) {
			return
		}
		sub.unsubscribe(consumer)
	}
}

// workOn settles some deliveries, in a transaction or in a batch whose last frame asks for a receipt.
func (p *program) workOn(sub *subscription) {
	if len(sub.held) == 0 || sub.ended {
		return
	}
	if p.Chance(4) {
		p.transact(sub.session, sub)
		return
	}
	if p.Chance(2) {
		p.sendWithoutReceipts(sub.session, 1+p.IntN(3), func() { p.Reach(coveredByAck) })
	}
	keep := p.IntN(len(sub.held)) / 2
	for len(sub.held) > keep {
		s := sub.take(sub.anyVerdict())
		isLast := len(sub.held) <= keep
		sub.settle(s, isLast && !p.Chance(4))
	}
	sub.awaitReceipts(2)
}

// read reads a stream, mostly from where the last connection has stopped.
func (p *program) read(s *session) {
	stream := stage.Pick(p.Actor, p.Streams)
	reader := p.Ledger.Reader(p.Name, stream)
	start := stage.Pick(p.Actor, []string{"first", "last", "next", fmt.Sprint("timestamp=", time.Now().Unix()-2)})
	next, resumes := p.offsets[stream]
	switch {
	case resumes && !p.Chance(4):
		start = fmt.Sprint("offset=", next)
		reader.From(next)
		p.Reach(streamResumed)
	case start == "first":
		reader.From(0)
	}
	sub := s.subscribe(stream, " x-stream-offset:"+start, func(bool) {}, func(f frame) ledger.Delivery {
		offset, err := strconv.ParseUint(f.Get("x-stream-offset"), 10, 64)
		if err != nil {
			p.Failf("got %v from a stream, without an offset", f)
		}
		reader.Got(offset, []byte(f.Body))
		p.offsets[stream] = offset + 1
		p.Progress()
		return ledger.Delivery{}
	})
	for p.stays(s, 40) {
		s.serve(0, 200*time.Millisecond)
		for len(sub.held) > 0 {
			sub.settle(sub.take(ack), false)
		}
	}
}
