package replicate

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// logWriter hands a member's writes to the log, and holds back the responses that wait for them.
type logWriter struct {
	group  entry.GroupID
	log    Log
	notify func(Completion)
	terms  *terms // the log as raft sees it, including the pending writes

	pending writeQueue
	// logged is the newest hard state that was passed to the log. Its commit index may be stale.
	logged HardState
	// installing is the number of the write that replaces the log with a checkpoint, or 0. queued holds later writes,
	// which go to the log once that write is durable.
	installing uint64
	queued     []logWrite
}

// logWrite holds the data of one Log.Append.
type logWrite struct {
	number  uint64
	entries []Entry
	state   *HardState
	early   bool // the log may report this write before its fsync: see MarkEarly
}

// changesTermOrVote reports whether the log lacks the term or the vote of a hard state.
func (w *logWriter) changesTermOrVote(state HardState) bool {
	return state.Term != w.logged.Term || state.Vote != w.logged.Vote
}

// write appends entries, and also the hard state if the log lacks it. The responses wait for that write.
func (w *logWriter) write(entries []Entry, state HardState, responses []*raftpb.Message, early bool) {
	next := logWrite{number: w.pending.push(entries, responses), entries: entries, early: early}
	if state != w.logged {
		changed := state // Only a write with a hard state allocates one.
		w.logged, next.state = changed, &changed
	}
	w.append(next)
}

// writeState appends a hard state without entries, unless the log has that state.
func (w *logWriter) writeState(state HardState) {
	if state != w.logged {
		w.write(nil, state, nil, false)
	}
}

// append gives a write to the log, or queues it while a checkpoint is being installed.
func (w *logWriter) append(next logWrite) {
	if w.installing != 0 {
		w.queued = append(w.queued, next)
		return
	}
	completion := Completion{Group: w.group, sequence: next.number}
	notify := w.notify
	done := func(err error) {
		completion.Err = err
		notify(completion)
	}
	if next.early {
		if log, ok := w.log.(EarlyLog); ok {
			log.AppendEarly(w.group, next.entries, next.state, done)
			return
		}
	}
	w.log.Append(w.group, next.entries, next.state, done)
}

// beginInstall queues all further writes until endInstall, because the owner replaces the log with a checkpoint. An
// empty write stands for the checkpoint among the pending ones, so that raft's responses wait for it.
func (w *logWriter) beginInstall() { w.installing = w.pending.push(nil, nil) }

// endInstall marks the checkpoint's write as durable, and hands the queued writes to the log.
func (w *logWriter) endInstall() {
	w.pending.done(w.installing)
	w.installing = 0
	for _, next := range w.queued {
		w.append(next)
	}
	w.queued = nil
}

// isInstalling reports whether a checkpoint is replacing the log.
func (w *logWriter) isInstalling() bool { return w.installing != 0 }

// durable returns the index up to which this member's log is on its disk.
func (w *logWriter) durable() uint64 {
	// first is the lowest index among the writes that are not durable yet, or 0.
	if first := w.pending.first(); first != 0 {
		return first - 1
	}
	return w.terms.last
}
