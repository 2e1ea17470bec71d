package queuegroup

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// ErrOtherEpoch is returned if the group lacks a moving queue, or has it from another move.
var ErrOtherEpoch = errors.New("the group doesn't have the queue in this move's epoch")

// errInherited is returned for a queue that can't move yet: see queue.Moving.HasInheritedRoom.
var errInherited = errors.New("the queue has a length limit, and still has messages from before the promotion of this site")

// Moves owns the leader's part in moving a queue to or from this group: see package grouping. Any goroutine may call
// its exported methods. They fail as those of Operator do, or with queue.ErrNoQueue.
type Moves struct {
	replica  *replica.Replica
	deaths   *deaths.Tracker
	absence  *absence
	expiry   *queueExpiry
	operator *Operator

	opening map[entry.QueueID]moveNotes // from Opening until the queue arrives
}

// read runs f on the loop, with the leader's view of a queue.
func (ms *Moves) read(ctx context.Context, q entry.QueueID, f func(queue.Moving)) error {
	return ms.operator.read(ctx, func() error {
		moving, there := queue.MovingOf(ms.replica.Dispatcher, q)
		if !there {
			return queue.ErrNoQueue
		}
		f(moving)
		return nil
	})
}

// IDs returns queue.Moving.IDs, or fails with errInherited.
func (ms *Moves) IDs(ctx context.Context, q entry.QueueID) (ids []entry.Range, err error) {
	mustStay := false
	err = ms.read(ctx, q, func(moving queue.Moving) { ids, mustStay = moving.IDs(), moving.HasInheritedRoom() })
	if mustStay {
		return nil, errInherited
	}
	return ids, err
}

// StateBytes returns queue.StateBytes.
func (ms *Moves) StateBytes(ctx context.Context, q entry.QueueID) (size int64, err error) {
	err = ms.read(ctx, q, func(queue.Moving) { size = queue.StateBytes(ms.replica.State, q) })
	return size, err
}

// Notes returns what only this leader knows of a frozen queue, for Opening in the new group.
func (ms *Moves) Notes(ctx context.Context, q entry.QueueID) (notes string, err error) {
	err = ms.read(ctx, q, func(moving queue.Moving) {
		notes = moveNotes{unused: ms.expiry.unusedTime(q), turns: moving.Turns()}.encode()
	})
	return notes, err
}

// Messages returns queue.Moving.Messages.
func (ms *Moves) Messages(ctx context.Context, q entry.QueueID, in entry.Range, limit int) (list []queue.Message, err error) {
	err = ms.read(ctx, q, func(moving queue.Moving) { list = moving.Messages(in, limit) })
	return list, err
}

// StopClaims makes Operator.Claim fail for a queue, until AllowClaims. It reports whether earlier claims remain.
//
// Only this leader knows of a claim. The new group would deliver the claimed messages, while their claimant stores them
// in another queue.
func (ms *Moves) StopClaims(ctx context.Context, q entry.QueueID) (remain bool, err error) {
	err = ms.read(ctx, q, func(moving queue.Moving) {
		base.Put(&ms.operator.leaving, q, true)
		remain = moving.HasClaims()
	})
	return remain, err
}

// AllowClaims undoes StopClaims.
func (ms *Moves) AllowClaims(q entry.QueueID) {
	ms.replica.Loop.Call(func() { delete(ms.operator.leaving, q) })
}

// inEpoch runs f on the loop, once the earlier submissions are applied, if the queue has the epoch of a hold.
func (ms *Moves) inEpoch(ctx context.Context, q entry.QueueID, epoch uint64, f func(queue.Moving, *queue.Info) error) error {
	return ms.operator.change(ctx, func() error {
		info, there := ms.replica.State.Queue(q)
		if !there || info.Epoch != epoch {
			return ErrOtherEpoch
		}
		moving, _ := queue.MovingOf(ms.replica.Dispatcher, q)
		return f(moving, &info)
	})
}

// HandOver returns the op that creates a queue in its new group: see queue.Moving.AppendHandOver.
//
// REQUIRES: the op Freeze with the given epoch is applied. The leader may have proposed further ops before it knew of
// that, such as a message's death. The result includes them, and the leader proposes no later ones that clients see.
func (ms *Moves) HandOver(ctx context.Context, q entry.QueueID, epoch, copying uint64) (op []byte, err error) {
	err = ms.inEpoch(ctx, q, epoch, func(moving queue.Moving, info *queue.Info) error {
		if !info.Frozen {
			return ErrOtherEpoch
		}
		op = moving.AppendHandOver(raftgroup.TakeOps(), copying, ms.replica.Time())
		return nil
	})
	return op, err
}

// Backlog returns the messages of a queue that is frozen in the given epoch. Content reads them, until they are removed.
func (ms *Moves) Backlog(ctx context.Context, q entry.QueueID, epoch uint64) (*queue.Backlog, error) {
	var snapshot *queue.Snapshot
	var now int64
	err := ms.inEpoch(ctx, q, epoch, func(_ queue.Moving, info *queue.Info) error {
		if !info.Frozen {
			return ErrOtherEpoch
		}
		snapshot, now = ms.replica.State.Snapshot(), ms.replica.Time()
		return nil
	})
	if err != nil {
		return nil, err
	}
	snapshot.KeepQueues(func(id entry.QueueID) bool { return id == q })
	return snapshot.Backlog(now, nil), nil
}

// Content reads a message from this replica.
func (ms *Moves) Content(ref entry.Ref) (entry.Content, error) {
	var encoded []byte
	var err error
	if payload, isRecent := ms.replica.Bodies.Recent(ref.Index); isRecent {
		encoded, err = ref.In(payload)
	} else {
		encoded, _, err = ms.replica.Bodies.ReadPart(ref, nil)
	}
	if err != nil {
		return entry.Content{}, err
	}
	return entry.ParseContent(encoded)
}

// Opening returns the ops that let this group serve a queue that was handed over to it. They requeue the unacked
// messages that no gateway has reported. The flag says whether all brokers have reported their consumers. The notes
// come from the old group's Notes, and take effect with those ops.
func (ms *Moves) Opening(ctx context.Context, q entry.QueueID, epoch uint64, allReported bool, notes string) (ops []byte, err error) {
	err = ms.inEpoch(ctx, q, epoch, func(moving queue.Moving, info *queue.Info) error {
		ops = queue.AppendInEpoch(raftgroup.TakeOps(), q, epoch)
		if !info.Arriving { // An earlier leader has opened the queue.
			return nil
		}
		if !allReported {
			ms.absence.missReport(q)
		}
		if unreported := moving.Unreported(); len(unreported) > 0 {
			ops = queue.AppendReturn(ops, q, queue.Released, unreported)
		}
		base.Put(&ms.opening, q, parseMoveNotes(notes))
		ops = queue.AppendArrived(ops, q)
		return nil
	})
	return ops, err
}

// applied lets the dead letters of a moving queue pass from its old group to its new one, as to a new leader.
func (ms *Moves) applied(fx *queue.Effects) {
	for _, q := range fx.Vacated {
		ms.deaths.Abandon(q)
	}
	for _, q := range fx.HandedOver {
		if moving, there := queue.MovingOf(ms.replica.Dispatcher, q); there {
			ms.deaths.Inherit(moving.InheritDead())
		}
	}
	for _, q := range fx.Thawed {
		ms.deaths.Reconsider(q)
	}
	for _, q := range fx.Arrived {
		ms.takeNotes(q)
	}
}

// takeNotes lets a queue that has arrived go on as in its former group.
func (ms *Moves) takeNotes(q entry.QueueID) {
	notes, has := ms.opening[q]
	delete(ms.opening, q)
	if moving, there := queue.MovingOf(ms.replica.Dispatcher, q); has && there {
		ms.expiry.resume(q, notes.unused)
		moving.SetTurns(notes.turns)
	}
}

// turnsAway reports whether a request asks for a frozen queue, for which this group doesn't answer. The group still
// takes the gateways' reports, as a recovering leader does.
func (ms *Moves) turnsAway(m groupmsg.Message) bool {
	var q entry.QueueID
	switch body := m.Body.(type) {
	case groupmsg.Get:
		q = body.Queue
	case groupmsg.Count:
		q = body.Queue
	case groupmsg.Purge:
		q = body.Queue
	case groupmsg.Delete:
		q = body.Queue
	case groupmsg.Attach:
		q = body.Consumer.Queue
	default:
		return false
	}
	return m.Call != 0 && ms.replica.State.IsFrozen(q)
}

// Leftovers returns queue.Moving.Leftovers, if the queue has the given epoch.
func (ms *Moves) Leftovers(ctx context.Context, q entry.QueueID, epoch uint64, limit int) (list []queue.Leftover, err error) {
	err = ms.inEpoch(ctx, q, epoch, func(moving queue.Moving, _ *queue.Info) error {
		list = moving.Leftovers(ms.replica.Time(), limit)
		return nil
	})
	return list, err
}
