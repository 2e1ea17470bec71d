package amqp091clients

import (
	"cmp"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// transactor consumes and publishes in transactions.
type transactor struct {
	*program
	inDoubt []*outgoing // the publishes of a commit that got no answer
}

// transaction is what a channel has sent since its last commit or rollback.
type transaction struct {
	published []*outgoing
	settled   []settlement
}

type settlement struct {
	*delivery
	to outcome
}

func playTransactor(p *program) { p.reconnect((&transactor{program: p}).session) }

func (t *transactor) session(c *connection) {
	ch := c.open()
	ch.call(&amqp.TxSelect{})
	t.subscribe(ch, stage.Pick(t.Actor, t.Queues), 1+t.IntN(6))
	order := t.Ledger.Publisher(t.Name)
	for c.err == nil && t.Working() && !t.Misbehaves(15) {
		tx := t.begin(ch, order)
		if t.Chance(4) {
			c.rest(0, 300*time.Millisecond)
		}
		switch {
		case c.err != nil || t.Misbehaves(30):
			tx.withdraw() // The end of a channel rolls back.
			return
		case t.Chance(6):
			t.rollBack(ch, tx)
		default:
			t.commit(ch, tx)
		}
		c.rest(t.Gap(400 * time.Millisecond))
	}
}

// begin publishes and settles. The ledger learns of the settlements only at the commit.
func (t *transactor) begin(ch *channel, order *ledger.Publisher) (tx transaction) {
	for range 1 + t.IntN(5) {
		m := t.compose(order)
		m.mandatory = false // The queues of subscribers may end before the commit, which would then fail.
		ch.publish(m.message, nil)
		tx.published = append(tx.published, m)
	}
	for len(ch.unsettled) > 0 && ch.conn.err == nil && !t.Chance(6) {
		to := t.chooseOutcome()
		ch.settle(stage.Pick(t.Actor, ch.unsettled), t.Chance(3), to, func(d *delivery) {
			tx.settled = append(tx.settled, settlement{d, to})
		})
	}
	return tx
}

func (t *transactor) commit(ch *channel, tx transaction) {
	for _, m := range t.inDoubt {
		m.record.SentAgain()
		ch.publish(m.message, nil)
	}
	published := append(tx.published, t.inDoubt...)
	for _, s := range tx.settled {
		s.to.tell(s.delivery)
	}
	sent := time.Now()
	faults := t.Faults()
	t.Commits(ch.conn.broker)
	if ch.call(&amqp.TxCommit{}) == nil {
		t.Reach(commitInDoubt)
		t.inDoubt = published[:min(len(published), mostUnconfirmed)]
		return
	}
	t.inDoubt = nil
	if slices.ContainsFunc(published, (*outgoing).fansOut) && t.waitedForFault(sent, faults) {
		t.Reach(committedAcrossFault)
	}
	for _, s := range tx.settled {
		if s.to == acked {
			s.record.AckStored()
		}
	}
	for _, m := range published {
		m.record.Promised()
	}
	t.Progress()
}

// rollBack makes the settled deliveries unacked again, under their old tags.
func (t *transactor) rollBack(ch *channel, tx transaction) {
	tx.withdraw()
	for _, s := range tx.settled {
		ch.unsettled = append(ch.unsettled, s.delivery)
	}
	slices.SortFunc(ch.unsettled, func(a, b *delivery) int { return cmp.Compare(a.tag, b.tag) })
	if ch.call(&amqp.TxRollback{}) != nil && len(tx.settled) > 0 {
		t.Reach(rolledBack)
	}
}

func (tx transaction) withdraw() {
	for _, m := range tx.published {
		m.record.Withdrawn()
	}
}
