package stompclients

import (
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
)

// transaction holds the frames between BEGIN and its end.
type transaction struct {
	*session
	header      string
	messages    []*ledger.Message
	source      *subscription // of the settlements; nil for a publisher
	settlements []settlement
}

// transact plays one transaction. It settles some deliveries of the source, unless that is nil.
func (p *program) transact(s *session, source *subscription) {
	tx := &transaction{session: s, header: " transaction:t" + strconv.Itoa(s.newNumber()), source: source}
	s.send("BEGIN" + tx.header)
	for range p.IntN(4) {
		m := p.newMessage(p.transacted)
		tx.messages = append(tx.messages, m)
		s.send(p.headOf(m)+tx.header, string(m.Body()))
	}
	for source != nil && len(source.held) > 0 && !p.Chance(6) {
		settled := source.take(source.anyVerdict())
		tx.settlements = append(tx.settlements, settled)
		s.send(settled.frameHead() + tx.header)
	}
	if p.Chance(2) {
		s.serve(0, 200*time.Millisecond)
	}
	if p.Misbehaves(30) {
		s.hangUp()
	}
	switch {
	case s.ended:
		p.Reach(transactionLeft)
		tx.withdraw()
	case p.Chance(5):
		tx.withdraw()
		tx.abort()
	default:
		tx.commit(p.decide)
	}
}

func (tx *transaction) withdraw() {
	for _, m := range tx.messages {
		m.Withdrawn()
	}
}

// abort holds the deliveries again. If the broker had settled them, it would refuse their later acks.
func (tx *transaction) abort() {
	tx.send("ABORT" + tx.header)
	for _, s := range slices.Backward(tx.settlements) {
		tx.source.held = slices.Concat(s.deliveries, tx.source.held)
		tx.Reach(acksAborted)
	}
}

func (tx *transaction) commit(decide func(m *ledger.Message, promised bool)) {
	for _, s := range tx.settlements {
		tx.source.release(s)
	}
	before := tx.newNumber()
	faults := tx.Faults()
	tx.Commits(tx.socket.Broker)
	tx.ask(func(promised bool) {
		switch {
		case !promised: // The ERROR also reports the earlier frames, so no later receipt covers them.
			tx.decideBefore(before, false)
		case tx.Faults() > faults:
			tx.Reach(committedUnderFault)
		}
		for _, m := range tx.messages {
			decide(m, promised)
		}
		for _, s := range tx.settlements {
			tx.decide(s, promised)
		}
	}, "COMMIT"+tx.header)
}
