package survivor

import (
	"cmp"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// madeUpEntries is the number of indexes that a Takeover uses up.
const madeUpEntries = 3

// Takeover makes a broker's replica the only voter of a queue group that has lost its majority. The broker may also have
// no replica. The recovery of a whole cluster and that of a single group both use it.
//
// The replica keeps all its entries, also those that it doesn't know to be committed, because the lost majority may have
// confirmed them. That majority may also have had later entries. So nothing that those may have given out is used again:
// no term, no message id, and no offset of a stream.
type Takeover struct {
	Data  datadir.Directory
	Log   *log.Log
	Group entry.GroupID
	Voter uint64 // this broker's raft id
	// Begins is the position of the new checkpoint. It must have a new term, and lie at least madeUpEntries beyond the log's end.
	Begins entry.Position

	// These fields come from the topology. Queues has the registered queues of all groups.
	Queues      []*topology.Queue
	FormatLevel uint64
	Recoveries  uint64 // memberlist.Members.Recoveries, with this one
	// IsIntact reports whether another group surely has all that has moved there. Nil means that none has.
	IsIntact func(entry.GroupID) bool
}

// Run replaces the group's log by a checkpoint. Until that is stored, an interrupted call may be repeated.
// REQUIRES: the replica is not open.
func (t Takeover) Run() error {
	state, from, err := raftgroup.Restore(t.Log, t.Group, queue.NewMachine, queue.Restore)
	if err != nil {
		return err
	}
	streams, err := openStreams(streamsConfig(t.Data, t.Group), state)
	if err != nil {
		return err
	}
	defer streams.Close()
	_, last, _ := t.Log.Bounds(t.Group)
	if err := replayRange(t.Log, t.Group, from.At.Index, last.Index, applyToQueues(state, streams)); err != nil {
		return err
	}
	if err := t.repair(state, streams); err != nil {
		return err
	}
	if err := streams.Sync(); err != nil {
		return err
	}
	if err := t.replaceLog(last, state); err != nil {
		return err
	}
	// An interrupted transfer from a former leader may have left the file "catch-up" among the streams' files. That
	// file describes the transfer's target, the leader's checkpoint, and would make the next start trust the segments
	// of that checkpoint. DropTarget deletes it.
	return streams.DropTarget()
}

// repair gives the group the queues that the topology expects, and takes it to the index of the new checkpoint.
func (t Takeover) repair(state *queue.Machine, streams *streamfiles.Copy) error {
	apply, index := applyToQueues(state, streams), t.Begins.Index-madeUpEntries
	if err := apply(0, index+1, batchOf(cmp.Or(state.Now(), time.Now().UnixNano()), t.missingQueues(state))); err != nil {
		return err
	}
	for _, q := range t.Queues {
		if q.Group == t.Group && q.IsStream() {
			queue.AddLostStream(state, q.ID, queueargs.Defaults{}.Settings(q))
		}
	}
	if t.FormatLevel >= topology.RevisedLevel {
		streams.Apply(jumpPast(state, t.Recoveries), state.Applied())
	}
	if err := apply(0, index+2, nil); err != nil { // A Tail's changes must follow an empty entry.
		return err
	}
	tail := queue.NewTail(state) // It skips the message ids.
	for _, q := range t.Queues {
		if _, has := state.Queue(q.ID); has && t.hasLeft(q) {
			tail.Remove(q.ID)
		}
	}
	tail.Finish(mqttstate.ProducerPrefix)
	return apply(0, t.Begins.Index, nil)
}

// missingQueues returns the ops that create the group's registered queues which the replica lacks, except for streams.
func (t Takeover) missingQueues(state *queue.Machine) (ops []byte) {
	for _, q := range t.Queues {
		if _, has := state.Queue(q.ID); has || q.Group != t.Group || q.IsStream() {
			continue
		}
		ops = queue.AppendRecreateIn(ops, q.ID, queueargs.Defaults{}.Settings(q), t.Begins.Term)
		if q.Epoch != 0 {
			ops = queue.AppendUnseal(ops, q.ID, q.Epoch) // Late steps of earlier moves must fail.
		}
	}
	return ops
}

// hasLeft reports whether a queue has moved to a group that has all its messages. A replica that has missed the move
// would let them expire a second time, and would refuse the queue if it came back.
func (t Takeover) hasLeft(q *topology.Queue) bool {
	return t.IsIntact != nil && !q.Has(t.Group) && q.Next != t.Group && t.IsIntact(q.Group)
}

// replaceLog stores the checkpoint. The log then discards its entries above the commit index, but the checkpoint needs
// their messages. So replaceLog first raises that index to the log's end.
func (t Takeover) replaceLog(last entry.Position, state *queue.Machine) error {
	hard, _ := t.Log.HardState(t.Group)
	hard.Commit = last.Index
	if err := appendAndWait(t.Log, log.Append{Group: t.Group, HardState: &hard}); err != nil {
		return err
	}
	head := raftgroup.Head{Members: replicate.Members{Voters: []uint64{t.Voter}}}
	if t.FormatLevel >= topology.TermHistoryLevel {
		// Another replica that has committed more then notices that, and doesn't mix its entries with these.
		head.History = replicate.History{last, {Term: t.Begins.Term, Index: last.Index + 1}}
	}
	return t.Log.Checkpoint(t.Group, t.Begins, raftgroup.WithHead(head, state.Checkpoint))
}

func appendAndWait(l *log.Log, a log.Append) error {
	written := make(chan error, 1)
	a.Done = func(err error) { written <- err }
	l.Append(a)
	return <-written
}
