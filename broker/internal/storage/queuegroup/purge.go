package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// purges owns the requests that empty a queue (queue.purge).
type purges struct {
	replica *replica.Replica
	delays  *Delays
	server  *gateway.Server
}

// servePurge answers a groupmsg.Purge. A purge keeps unacked messages, and must remove all others. Its op names
// the messages by their ids. So it waits:
//
//  1. for a new leader's recovery, in which the gateways report their unacked messages;
//  2. until the earlier publishes are applied;
//  3. until no delayed message is about to become ready, which gives the message a new id.
func (p *purges) servePurge(from *gateway.Session, m groupmsg.Purge, reply func(*groupmsg.Reply)) {
	p.server.AfterRecovery(func() {
		p.replica.Loop.After(func() {
			p.delays.afterDue(func() { p.purge(from, m.Queue, reply) })
		})
	})
}

// purge removes the ready and delayed messages of a queue. It does nothing if, after the request arrived, the
// gateway's lane broke and the gateway resumed its session. In that case the gateway repeats the
// request if its client is still waiting.
func (p *purges) purge(from *gateway.Session, q entry.QueueID, reply func(*groupmsg.Reply)) {
	if p.replica.Dispatcher == nil || !from.Served() {
		return
	}
	// The op removes all ids up to "upto", except for those that must stay, such as the unacked ones.
	upto, except := p.replica.Dispatcher.PurgeArguments(q)
	p.replica.Loop.SubmitInternal(&raftgroup.Submission{
		Ops: queue.AppendPurge(raftgroup.TakeOps(), q, upto, except),
		Done: func(o raftgroup.Outcome) {
			switch {
			case o.Err == raftgroup.ErrNotLeader: // The gateway asks the next leader.
			case o.Err == nil && len(o.Ops) > 0:
				reply(groupmsg.Removed{Messages: o.Ops[0].N}.Reply())
			default:
				reply(groupmsg.NewReply(o.Err))
			}
		},
	})
}
