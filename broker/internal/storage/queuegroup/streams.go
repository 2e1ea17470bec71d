package queuegroup

import (
	"io"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Each replica copies a stream's messages from the log to files, called segments. The files hold the messages in
// batches, called chunks. The log keeps the messages until those files are synced. A stream's consumers attach to
// the leader as a queue's do, so that they are counted and cancelled. But the leader sends them no deliveries: their
// own brokers read the files.

// trimPause is the least time between two ops Trim, which remove the streams' old segments.
const trimPause = time.Second

// streams owns the writing, syncing and trimming of the streams' files.
type streams struct {
	replica *replica.Replica
	node    *replicate.Node   // nil for an in-memory group
	files   *streamfiles.Copy // nil for an in-memory group

	trimmedAt  int64  // when the last op Trim was proposed, on the group's clock
	hasStreams bool   // the group has had a stream since this broker began to lead
	skewOp     []byte // the latest op WallClock, whose memory the next entry reuses
}

func (s *streams) lead() { s.hasStreams = len(s.replica.State.Streams().Segments()) > 0 }

// applied runs at the leader after each entry.
func (s *streams) applied(fx *queue.Effects) {
	s.noteNewStreams(fx.Created)
	s.warnOfStaleOffsets(fx.StaleOffsets)
	s.warnOfForgottenOffsets(fx.ForgottenOffsets)
	s.warnOfRefusedOffsets(fx.RefusedOffsets)
}

// write passes an entry's effects to the files.
func (s *streams) write(fx *queue.Effects, index uint64) {
	if s.files == nil || len(fx.Streams) == 0 {
		return
	}
	s.files.Apply(fx.Streams, index)
	if s.replica.Dispatcher != nil && s.hasReaders(fx.Streams) {
		// Only the leader has a Dispatcher. Readers wait until their broker's replica learns of the commit, so the
		// leader tells all mirrors now.
		s.node.Outbox().SendCommits(func(uint64) bool { return true })
	}
}

func (s *streams) hasReaders(changes []chunks.Change) bool {
	for i := range changes {
		if s.replica.Dispatcher.Consumers(changes[i].Queue) > 0 {
			return true
		}
	}
	return false
}

// afterStreamsSynced returns a function that syncs the streams' files, and then writes a checkpoint. The order
// matters: once the checkpoint exists, the log drops the entries with the streams' messages, and only the files have
// them.
func (s *streams) afterStreamsSynced(write func(io.Writer) error) func(io.Writer) error {
	if s.files == nil {
		return write
	}
	return func(w io.Writer) error {
		if err := s.files.Sync(); err != nil {
			return err
		}
		return write(w)
	}
}

// nextTrim returns when the leader must next propose to remove old segments, on the group's clock.
func (s *streams) nextTrim() (at int64, any bool) {
	at, any = s.replica.State.Streams().NextTrim()
	return max(at, s.trimmedAt+int64(trimPause)), any
}

func (s *streams) proposeTrim() {
	if at, any := s.nextTrim(); any && at <= s.replica.Time() {
		s.replica.OwnOps, s.trimmedAt = queue.AppendTrim(s.replica.OwnOps), s.replica.Time()
	}
}

// describe answers a DescribeStream.
func (s *streams) describe(m groupmsg.DescribeStream) *groupmsg.Reply {
	info, there := s.replica.State.Streams().Info(m.Queue, m.Name)
	if !there {
		return groupmsg.NewReply(queue.ErrNoQueue)
	}
	return groupmsg.Stream{Info: info}.Reply()
}

// listNames answers an AskNames.
func (s *streams) listNames(m groupmsg.AskNames) *groupmsg.Reply {
	info, there := s.replica.State.Streams().Info(m.Queue, "")
	if !there {
		return groupmsg.NewReply(queue.ErrNoQueue)
	}
	return groupmsg.Names{Info: info, All: s.replica.State.Streams().Names(m.Queue)}.Reply()
}

// search answers a SearchStream.
func (s *streams) search(m groupmsg.SearchStream) *groupmsg.Reply {
	if _, there := s.replica.State.Streams().Info(m.Queue, ""); !there {
		return groupmsg.NewReply(queue.ErrNoQueue)
	}
	// The search needs the present on both clocks, to allow for a wall clock that has stepped back.
	now := time.Duration(s.replica.Time())
	wall := now + s.skew()
	offset, chunkTime := s.replica.State.Streams().Search(m.Queue, m.Since, wall.Milliseconds(), now.Milliseconds())
	return groupmsg.Found{Offset: offset, ChunkTime: chunkTime}.Reply()
}

// retention tells how close some offsets are to being trimmed.
func (s *streams) retention(m groupmsg.AskRetention) *groupmsg.Reply {
	if _, there := s.replica.State.Streams().Info(m.Queue, ""); !there {
		return groupmsg.NewReply(queue.ErrNoQueue)
	}
	return groupmsg.Retention{Used: s.replica.State.Streams().RetentionUsed(m.Queue, m.Offsets, s.replica.Time())}.Reply()
}

// skew returns how far the date is ahead of the group's clock. A stream's chunks carry the
// date, so each entry carries this difference in an op, unless it is 0. The result is 0 if the group has no streams,
// or if a starting broker has yet to raise the format level for that op.
//
// A difference below half of queue.ClockStep also counts as 0. A stream takes any change of a whole ClockStep for a
// step of the wall clock, and begins a new segment. With the limit at half of that, a difference that drifts across the
// limit doesn't look like a step.
func (s *streams) skew() time.Duration {
	if !s.hasStreams {
		return 0
	}
	skew := s.replica.Clock.Date().Sub(time.Unix(0, s.replica.Time()))
	if skew.Abs() < queue.ClockStep/2 || !s.replica.MayUseFormats() {
		return 0
	}
	return skew
}

// noteNewStreams keeps hasStreams up to date.
func (s *streams) noteNewStreams(created []entry.QueueID) {
	for _, q := range created {
		if _, isStream := s.replica.State.Streams().Info(q, ""); isStream {
			s.hasStreams = true
		}
	}
}

// warnOfStaleOffsets logs that streams have ignored outdated requests to store an offset. It logs only one line for
// each entry, because a broker that reconnects after a network partition may send thousands of such requests.
func (s *streams) warnOfStaleOffsets(stale []queue.StaleOffset) {
	if len(stale) == 0 {
		return
	}
	last := stale[len(stale)-1]
	info, _ := s.replica.State.Queue(last.Queue)
	s.replica.Loop.Logger().Warn("a stream ignores offsets, because another single active consumer has taken over, or an operator has changed the offset",
		"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "name", last.Name, "offset", last.Offset, "count", len(stale))
}

// warnOfRefusedOffsets logs one line for each entry. Most clients are refused before they send such an offset.
func (s *streams) warnOfRefusedOffsets(refused []queue.StaleOffset) {
	if len(refused) == 0 {
		return
	}
	info, _ := s.replica.State.Queue(refused[0].Queue)
	s.replica.Loop.Logger().Warn("a stream has no room for another stored offset; delete unused ones with mirrormq stream delete-offset",
		"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "name", refused[0].Name, "count", len(refused))
}

func (s *streams) warnOfForgottenOffsets(all []queue.ForgottenOffsets) {
	const logged = 20 // the most names in one log line
	for _, f := range all {
		info, _ := s.replica.State.Queue(f.Queue)
		s.replica.Loop.Logger().Warn("a stream has too many stored offsets, and forgets the oldest; their readers count as new, and may skip messages",
			"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "count", len(f.Names), "oldest", f.Names[:min(len(f.Names), logged)])
	}
}
