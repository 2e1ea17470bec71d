package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

// An early entry is an entry that is applied before its fsync (see raftgroup.Loop.AllowEarly). A power failure may
// lose such an entry after its messages were delivered. Other messages then get the same ids. Four rules make that
// harmless:
//
//   - Only a standalone broker has early entries, so the power failure also ends every gateway that
//     knows the lost ids. A broker that joins later can't learn such an id either. It gets a replica only after
//     an entry that changes the group's members. It gets a delivery only after the op AddRecipient, which records
//     that a session gets deliveries. Both wait for an fsync, which makes all earlier entries durable.
//   - An entry with ops of the group itself is never early. Those ops include the high-water marks and AddRecipient,
//     which tell the restarted broker which messages a client may have seen. So it marks those as redelivered.
//   - A link gets only durable messages, which are those whose entries are on disk. Its destination remembers their
//     ids, and would drop a later message with the same id as a duplicate. So its consumer sets NeedsDurable, and no
//     entry is early while that consumer's channel is open.
//   - An operator sees only the ids of durable messages. A later request to cancel or move a message by
//     its id would otherwise hit another message.

// earlyEntries owns the decision whether an entry may be applied before its fsync.
type earlyEntries struct {
	replica   *replica.Replica
	consumers *consumers
	sessions  *sessionLog
	cluster   Cluster // nil for an in-memory group

	hadEarly bool // an applied entry may not be on disk yet
}

// allowsEarly reports whether the entry that is being proposed may be early. It checks the first three rules: the
// entry has none of the group's own ops, no channel needs durable messages, and the broker is standalone.
func (e *earlyEntries) allowsEarly() bool {
	early := len(e.replica.OwnOps) == 0 && len(e.consumers.needDurable) == 0 && e.cluster != nil && e.cluster.Alone()
	e.hadEarly = e.hadEarly || early
	return early
}

// deliverOnlyDurable makes the group deliver only durable messages, until a channel is closed.
func (e *earlyEntries) deliverOnlyDurable(channel queue.ChannelID) {
	e.consumers.needDurable[channel] = struct{}{}
	if e.hadEarly {
		e.hadEarly = false
		// Deliveries wait for this empty entry. It is not early, so its fsync makes the earlier entries durable.
		e.sessions.proposeBeforeDispatch(raftgroup.TakeOps())
	}
}

// afterDurable runs f at a moment when no applied entry can be lost: see raftgroup.Loop.AfterDurable.
func (e *earlyEntries) afterDurable(f func()) {
	if e.hadEarly {
		e.replica.Loop.AfterDurable(f)
	} else {
		f()
	}
}
