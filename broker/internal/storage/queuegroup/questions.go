package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// questions owns the answers to clients' questions about a queue. A deposed leader or a pending publish would make
// an answer stale, so this part decides what each answer must wait for.
//
// A strict answer waits twice: for a ReadIndex round, in which a majority confirms the leader, and for the commit of
// earlier publishes. There are three shortcuts. A witness (gateway.Witness) or the read lease replaces the round. The
// forecast (forecast.go) counts the pending publishes instead of waiting for them. A request's groupmsg.Reading says
// which shortcuts its sender accepts.
type questions struct {
	replica    *replica.Replica
	ttl        *queueTimers // the timers for x-expires
	requeues   *requeues
	deliveries *deliveries
	deletions  *Deletions
	forecaster *forecaster
	counts     *Counts
	node       *replicate.Node // nil for an in-memory group
}

// serveCount replies with the counts of a queue, for example for a client's queue.declare. It answers strictly or by a
// shortcut. The request also counts as a use of the queue for x-expires, and fails if the queue is gone.
//
// A shortcut is taken only if both the request's Reading and the queue allow it:
//
//	Reading     leadership is confirmed by              pending publishes
//	Forecast    a witness, the read lease, or a round   are counted if their effect is certain, or else awaited
//	Leased      a witness, the read lease, or a round   are awaited
//	Strict      a round                                 are awaited
//
// A queue may allow the forecast and the witness without the lease. A request whose shortcuts the queue forbids is served
// as Strict.
func (qs *questions) serveCount(from *gateway.Session, m groupmsg.Count, witness groupmsg.Witness, reply func(*groupmsg.Reply)) {
	qs.ttl.used(m.Queue)
	r := &countRequest{questions: qs, from: from, message: m, reply: reply}
	allowed := qs.shortcutsFor(m.Queue)
	switch {
	case m.Reading == groupmsg.Forecast && allowed.forecast:
		qs.forecaster.renew()
		forecast := from.IfServed(r.answerByForecast)
		switch {
		case qs.isWitnessed(witness, allowed):
			forecast()
		case allowed.lease && qs.replica.Loop.HoldsReadLease():
			forecast()
			// Renew the lease if it is about to end, so that the next redeclaration need not wait for a round.
			qs.replica.Loop.RenewReadLease()
		default:
			// Wait for a ReadIndex round, but not for the pending publishes.
			qs.replica.Loop.OnceLeading(forecast)
		}
	case m.Reading == groupmsg.Leased && qs.isWitnessed(witness, allowed):
		qs.replica.Loop.After(from.IfServed(r.answerAfterCommits))
	case m.Reading == groupmsg.Leased && allowed.lease:
		qs.replica.Loop.AfterLeasedRead(from.IfServed(r.answerAfterCommits))
	default:
		r.answerStrictly()
	}
}

// countRequest is one Count that has no reply yet.
type countRequest struct {
	*questions
	from    *gateway.Session
	message groupmsg.Count
	reply   func(*groupmsg.Reply)
}

// answerByForecast answers before the pending publishes are committed, if their effect is certain.
func (r *countRequest) answerByForecast() {
	q := r.message.Queue
	// The forecast doesn't count requeues, so a pending one makes the answer wait.
	if coming, known := r.forecaster.of(q); known && !r.requeues.isPending(q) {
		r.answerAdding(coming)
	} else {
		r.replica.Loop.After(r.from.IfServed(r.answerAfterCommits))
	}
}

// answerAfterCommits answers now. REQUIRES: the publishes that preceded the request are applied.
func (r *countRequest) answerAfterCommits() { r.answerAdding(0) }

// answerAdding answers now, and adds the given number of publishes, which are not applied yet.
func (r *countRequest) answerAdding(coming uint64) {
	q := r.message.Queue
	if !r.deletions.isThereToStay(q) {
		r.answerStrictly() // Only a strict answer may say that the queue is gone.
		return
	}
	counts := r.countWithinLimits(q)
	counts.Ready += coming
	counts.Published += coming
	r.reply(r.message.Answer(counts, nil))
}

// answerStrictly takes no shortcut.
func (r *countRequest) answerStrictly() {
	q := r.message.Queue
	r.deletions.onceCertain(r.from, q, func() {
		var err error
		if _, there := r.replica.State.Queue(q); !there {
			err = queue.ErrNoQueue
		}
		r.reply(r.message.Answer(r.countWithinLimits(q), err))
	})
}

// countWithinLimits is like Counts.Count, but first applies the queue's length limit and TTL. They otherwise apply
// at the end of the round, so a declaration right after a publish would count more messages than the limit allows.
func (qs *questions) countWithinLimits(q entry.QueueID) groupmsg.QueueCounts {
	info, _ := qs.replica.State.Queue(q)
	// s.Expires means that the queue has a message TTL. It is not x-expires.
	if s := &info.Settings; s.LimitsLength || s.LimitsBytes || s.Expires {
		qs.deliveries.removeDeadNow()
	}
	return qs.counts.Count(q)
}

// afterRead is like Session.AfterReadIndex, but relies on the question's witness or on the read lease if the queue
// allows that.
func (qs *questions) afterRead(from *gateway.Session, q entry.QueueID, witness groupmsg.Witness, f func()) {
	switch allowed := qs.shortcutsFor(q); {
	case qs.isWitnessed(witness, allowed):
		qs.replica.Loop.After(from.IfServed(f))
	case allowed.lease:
		qs.replica.Loop.AfterLeasedRead(from.IfServed(f))
	default:
		from.AfterReadIndex(f)
	}
}

// isWitnessed reports whether a question's witness replaces the ReadIndex round.
func (qs *questions) isWitnessed(witness groupmsg.Witness, allowed shortcuts) bool {
	return allowed.witness && qs.node != nil && gateway.IsWitnessed(witness, qs.node)
}

// shortcuts says which waits a question about a queue may skip.
type shortcuts struct {
	forecast bool // the commit of earlier publishes, for a redeclaration
	witness  bool // the ReadIndex round, for counts and get-empty that another voter's broker asks for
	lease    bool // the ReadIndex round, for all counts and get-empty
}

// shortcutsFor returns the shortcuts that a queue allows. The first matching row applies:
//
//	the queue                                      forecast   witness   lease
//	is a stream, is auto-delete, or is in memory   no         no        no
//	is being relocated or deleted                  no         no        no
//	is a quorum queue, or has x-expires            yes        yes       no
//	is any other classic queue                     yes        yes       yes
func (qs *questions) shortcutsFor(id entry.QueueID) (allowed shortcuts) {
	info, _ := qs.replica.State.Queue(id)
	if qs.replica.IsArriving(id) || !qs.deletions.isThereToStay(id) {
		return shortcuts{}
	}
	hasXExpires := info.Settings.UnusedFor != 0
	qs.replica.Topology.View(func(s *topology.State) {
		q := s.QueueByID(id)
		if q == nil || q.IsStream() || q.AutoDelete {
			return
		}
		isOnDisk := q.Group < entry.Volatile
		allowed.forecast = isOnDisk && qs.replica.IsOnlyHome(q)
		// A witness suits x-expires too: a later leader starts its timer after the question was asked.
		allowed.witness = allowed.forecast
		// The read lease can fail, as in a paused virtual machine, and a deposed leader then answers. A quorum queue
		// doesn't accept that risk. Nor does a queue with x-expires, whose timer each question restarts: the real
		// leader's timer would run on, and could delete a queue in use.
		allowed.lease = allowed.forecast && q.Type != "quorum" && !hasXExpires
	})
	return allowed
}

// serveBrowse answers a Browse with the places of a queue's last messages in the log. A recent-history exchange
// reads its stored messages that way. A broker that has lost the lead doesn't answer: the next leader does.
func (qs *questions) serveBrowse(m groupmsg.Browse, reply func(*groupmsg.Reply)) {
	if qs.replica.Dispatcher == nil {
		return
	}
	var refs []entry.Ref
	qs.replica.Dispatcher.Browse(m.Queue, 0, func(one queue.Browsed) bool {
		refs = append(refs, one.Ref)
		return true
	})
	// Keep only the newest messages. The queue may have more than the caller expects, because it may exceed its
	// length limit during a relocation.
	reply(groupmsg.Places{Refs: refs[max(len(refs)-m.Limit, 0):]}.Reply())
}

// serveLocate is like serveBrowse, for one message.
func (qs *questions) serveLocate(m groupmsg.Locate, reply func(*groupmsg.Reply)) {
	if qs.replica.Dispatcher == nil {
		return
	}
	var found groupmsg.Places
	if message, there := qs.replica.State.Message(m.Queue, m.Message); there {
		found.Refs = append(found.Refs, message.Ref)
	}
	reply(found.Reply())
}
