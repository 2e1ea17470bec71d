package topology

import (
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// ErrFenced is returned to a writer whose fence no longer holds.
var ErrFenced = errors.New("another broker has taken over")

// Fence names the epoch in which a broker has decided on a change. A broker may be paused for any time between its
// decision and the write. So it writes the fence before its ops, and the state machine skips those ops if the epoch
// is over. The zero Fence always holds.
//
// The kind of the fence says what an epoch is:
//
//   - a raft term
//   - one assignment of a link to a broker
//   - the time between two repairs of half-created or half-deleted queues
//   - the time in which a vhost keeps the same queues on disk; a vhost's deletion uses this kind, so that it
//     misses no queue that was declared meanwhile
//
// A fence has this encoding:
//
//	opFence | kind (1 byte) | epoch (uvarint) | for a link: vhost | kind | name | upstream | broker | for queues: vhost
type Fence struct {
	kind   fenceKind
	epoch  uint64
	link   linkstate.LinkID
	broker string
	vhost  string
}

// fenceKind says which epoch a fence names. The numbers are stored in logs.
type fenceKind byte

const (
	termFence   fenceKind = 1
	linkFence   fenceKind = 2
	repairFence fenceKind = 3
	queuesFence fenceKind = 4 // The epoch is a checksum of a vhost's queues: see QueuesOnDisk.
)

// TermFence holds in the entries of one raft term. It fences the decisions of the topology's leader.
func TermFence(term uint64) Fence { return Fence{kind: termFence, epoch: term} }

// LinkFence holds while a link is assigned to the broker under the given number. That number is the index of the log
// entry that made the assignment. To stop a link, the leader marks the assignment as revoked, which changes the
// number. The fence then still holds until the broker deletes the assignment, so that the stopping link can store
// its last state.
func LinkFence(id linkstate.LinkID, number uint64, broker string) Fence {
	return Fence{kind: linkFence, epoch: number, link: id, broker: broker}
}

// RepairFence returns a fence that holds until the repair epoch rises.
//
// A queue is created or deleted in two steps: first in its group, and then in the registry. If the second step is
// missing, the group's leader undoes the first one, which is called a repair. A late second step would then make
// the group and the registry disagree. So the writer takes this fence before the first step, and the leader raises
// the epoch when it undoes that step.
func (s *State) RepairFence() Fence { return Fence{kind: repairFence, epoch: s.repairEpoch} }

// Epoch returns the epoch that the fence names.
func (f Fence) Epoch() uint64 { return f.epoch }

// SetTerm tells the state the raft term of the entry that it applies next.
func (s *State) SetTerm(term uint64) { s.term = term }

// Holds reports whether the epoch of a fence is the current one.
func (s *State) Holds(f Fence) bool {
	switch f.kind {
	case termFence:
		return s.term == f.epoch
	case linkFence:
		a := s.links.Assignment(f.link)
		return a.Broker == f.broker && (a.Number == f.epoch || a.Revoked)
	case repairFence:
		return s.repairEpoch == f.epoch
	case queuesFence:
		// Compare f with the fence for the vhost's present queues.
		_, now := s.QueuesOnDisk(f.vhost)
		return now == f
	}
	return true
}

// AppendFence appends a fence, unless it is the zero value. A fence that holds adds nothing to the submission's
// results. Otherwise its result is Fenced, and the rest of the submission is skipped and has no results.
func AppendFence(dst []byte, f Fence) []byte {
	if f.kind == 0 {
		return dst
	}
	dst = binary.AppendUvarint(append(dst, byte(opFence), byte(f.kind)), f.epoch)
	switch f.kind {
	case linkFence:
		dst = varint.AppendTexts(dst, f.link.Vhost, f.link.Kind, f.link.Name, f.link.Upstream, f.broker)
	case queuesFence:
		dst = varint.AppendTexts(dst, f.vhost)
	}
	return dst
}

func parseFence(r *varint.Reader) op {
	f := Fence{kind: fenceKind(r.Byte()), epoch: r.Uvarint()}
	switch f.kind {
	case termFence, repairFence:
	case linkFence:
		f.link = parseLinkID(r)
		f.broker = r.Text()
	case queuesFence:
		f.vhost = r.Text()
	default:
		r.Fail("unknown kind of fence")
	}
	return f
}

func (f Fence) apply(s *State, _ *Effects) OpResult {
	if s.Holds(f) {
		return OpResult{}
	}
	return OpResult{Code: Fenced}
}

// carryOutAll applies the ops of a submission up to the first fence that does not hold, or the first op that
// would exceed the submission's limits on MQTT's state.
func (s *State) carryOutAll(sub *submission, fx *Effects) []OpResult {
	results := make([]OpResult, 0, len(sub.ops))
	for _, o := range sub.ops {
		if full := s.checkLimits(o, sub.limits); full.Code != OK {
			return append(results, full)
		}
		if _, isFence := o.(Fence); isFence {
			if r := o.apply(s, fx); r.Code != OK {
				return append(results, r)
			}
			continue // A fence that holds has no result.
		}
		results = append(results, s.carryOutObserved(o, sub, fx))
	}
	return results
}

// raiseRepairEpoch sets the repair epoch. In the log its field is 0, and the index of the op's log entry becomes the
// epoch. In a checkpoint the field holds the epoch.
type raiseRepairEpoch struct{ epoch uint64 }

func (o raiseRepairEpoch) apply(s *State, _ *Effects) OpResult {
	s.repairEpoch = cmp.Or(o.epoch, s.applied)
	return OpResult{}
}

func (o raiseRepairEpoch) append(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, byte(opRaiseRepairEpoch)), o.epoch)
}

// nextRepairEpoch raises the repair epoch by one, but not above the index of the op's entry. A later raiseRepairEpoch
// sets the epoch to the index of its own entry, and that must still be a rise.
type nextRepairEpoch struct{}

func (nextRepairEpoch) apply(s *State, _ *Effects) OpResult {
	s.repairEpoch = min(s.repairEpoch+1, s.applied)
	return OpResult{}
}

// AppendNextRepairEpoch ends all fences that State.RepairFence has returned so far. It raises the epoch by one.
//
// A repair undoes a deletion by recreating the queue, and the new queue must not reuse the old one's message ids. So
// the ids are divided into a limited number of ranges, and the epoch chooses the range in which the new queue starts.
// Consecutive epochs choose different ranges, whereas two arbitrary log indexes could choose the same one.
func AppendNextRepairEpoch(dst []byte) []byte { return append(dst, byte(opNextRepairEpoch)) }
