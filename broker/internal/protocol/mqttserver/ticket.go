package mqttserver

import (
	"cmp"
	"context"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A message with RETAIN passes two logs: first the topology's, and then those of its queues. Its writer takes a
// ticket for that, so that they agree: see mqttstate.Tickets.

const (
	// ticketTime bounds the wait for earlier writers, whose broker may be lost.
	ticketTime = 2 * time.Second
	// maxWithdrawals is the size in bytes from which withdrawals get a commit of their own.
	maxWithdrawals = 1 << 20
)

// ticket names a writer's place in the line.
type ticket struct {
	server         *Server
	vhost, client  string
	holder, number uint64
}

// beginTicket returns a ticket, and the op that begins it.
func (s *Server) beginTicket(vhost, client string, holder uint64) (*ticket, []byte) {
	t := &ticket{s, vhost, client, holder, s.tickets.Add(1)}
	return t, topology.AppendBeginTicket(t.appendFence(nil), t.number)
}

func (t *ticket) appendFence(dst []byte) []byte {
	return topology.AppendIfHolder(dst, t.vhost, t.client, t.holder)
}

func (t *ticket) ask(question func(*mqttstate.Tickets, uint64, uint64) bool) (yes bool) {
	t.server.Store.View(func(state *topology.State) { yes = question(state.MQTTState(t.vhost).Tickets(), t.holder, t.number) })
	return yes
}

// await waits until the earlier writers of the ticket's topics have routed their messages, but at most ticketTime.
func (t *ticket) await() {
	timeout := time.NewTimer(ticketTime)
	defer timeout.Stop()
	for changed := t.server.changed.Next(); t.ask((*mqttstate.Tickets).MustWait); changed = t.server.changed.Next() {
		select {
		case <-changed:
		case <-timeout.C:
			return
		}
	}
}

func (t *ticket) end(ctx context.Context) error {
	return t.server.Sessions.Record(ctx, topology.AppendEndTicket(t.appendFence(nil), t.number))
}

// withdraw undoes the retaining of refused messages: such a topic gets its latest accepted message back.
// A deletion stands, because
// the topology can't tell it from another writer's later deletion. refused has the values of answer.retained.
func (t *ticket) withdraw(ctx context.Context, retains []pendingRetain, refused map[uint32]bool) error {
	last, accepted := map[string]*mqttstate.Retained{}, map[string]*mqttstate.Retained{}
	for _, r := range retains {
		last[r.Key] = r.Retained
		if !refused[r.number] || len(r.Message) == 0 {
			accepted[r.Key] = r.Retained
		}
	}
	var ops []byte
	commit := func() error {
		_, err := t.server.Sessions.RecordWithin(ctx, t.server.Store.MQTTLimits(), ops)
		ops = nil
		return err
	}
	for key, m := range base.InKeyOrder(last) {
		former := cmp.Or(accepted[key], t.replaced(key))
		if former == nil {
			return errNotStored
		}
		if former != m {
			ops = topology.AppendWithdrawRetained(t.appendFence(ops), m, former)
		}
		if len(ops) >= maxWithdrawals {
			if err := commit(); err != nil {
				return err
			}
		}
	}
	return commit()
}

// replaced returns what a key had before the ticket, or nil if this broker has caught up by a checkpoint since.
func (t *ticket) replaced(key string) (former *mqttstate.Retained) {
	t.server.Store.View(func(state *topology.State) {
		if m, known := state.MQTTState(t.vhost).Tickets().Replaced(t.holder, t.number, key); known {
			former = cmp.Or(m, &mqttstate.Retained{Key: key})
		}
	})
	return former
}
