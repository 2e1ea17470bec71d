package survivor

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// A promoted standby has the messages only up to the ends of its logs. The lost site may have confirmed later messages. If its
// data directories can still be read, Salvage writes those messages into a backup, which an operator can restore at
// the promoted site.

// Salvaged describes a backup of the messages that never reached a promoted standby.
type Salvaged struct {
	Messages uint64 `json:"messages"`
	Queues   int    `json:"queues"`
	// Streams lists the streams in the backup, as "NAME in VHOST". The promoted site has passed their offsets, so
	// the backup gives the streams new names.
	Streams []string `json:"streams"`
	// Unread lists the groups of which no directory has a replica.
	Unread []uint32 `json:"groups_left_out"`
}

// Takeover returns the promotion that has stopped this broker, or nil if it has never heard of one.
func (s *Survivor) Takeover() (*apitypes.Takeover, error) {
	r, err := standby.ReadRecord(s.directory())
	if err != nil || r.Takeover == nil {
		return nil, err
	}
	return standby.DescribeTakeover(r.Takeover), nil
}

// remnant is the most complete replica of a queue group. The field cut is the last index of the group's log that
// the promoted standby had.
type remnant struct {
	id      entry.GroupID
	log     *log.Log
	state   *queue.Machine
	cut     uint64
	clocks  clustertime.Record
	streams *bodies.StreamParts
}

// Salvage writes a backup of the messages that wait in the queues of a lost site, and that the standby lacked. It
// takes each group from the survivor whose log of that group ends latest.
func Salvage(survivors []*Survivor, t *apitypes.Takeover, version string, w io.Writer) (Salvaged, error) {
	found := Salvaged{Streams: []string{}, Unread: []uint32{}}
	for _, s := range survivors {
		if s.ID != t.From {
			return found, fmt.Errorf("%s doesn't belong to the cluster whose standby %s was promoted", s.data, t.Broker)
		}
		if err := s.checkWhole(); err != nil {
			return found, err
		}
	}
	newest := mostComplete(survivors, entry.Topology)
	head := backupfile.Head{Created: time.Now().UTC().Truncate(time.Second), Version: version, Broker: newest.Broker}
	var remnants []remnant
	var streams []*topology.Queue
	for g := range newest.layout.QueueGroups() {
		fullest := mostComplete(survivors, g)
		r, err := fullest.readRemnant(g, fullest.sharedWith(t, g))
		if err != nil {
			return found, fmt.Errorf("group %d: %w", g, err)
		}
		r.clocks, _ = datadir.ReadTime(fullest.directory()) // Without a record, the group's time counts as the date.
		// No survivor has a replica of this group. Its empty state adds nothing below.
		if r.state.Applied() == 0 {
			found.Unread = append(found.Unread, uint32(g))
		}
		defer r.streams.Files.Close()
		selected, err := r.selectStreams(newest.topology, t.CompleteUpTo, &head)
		if err != nil {
			return found, fmt.Errorf("group %d: %w", g, err)
		}
		remnants = append(remnants, r)
		streams = append(streams, selected...)
	}
	for _, q := range streams {
		found.Streams = append(found.Streams, q.Name+" in "+q.Vhost)
	}
	queues := append(countLater(remnants, newest.topology, &head), streams...)
	found.Messages, found.Queues = head.Messages, len(queues)
	out, err := backupfile.NewWriter(w, head, newest.topology.ExtractQueues(queues))
	if err != nil {
		return found, err
	}
	if err := writeRemnants(out, remnants, newest.topology); err != nil {
		out.Break(err)
		return found, err
	}
	return found, out.End()
}

// mostComplete returns the survivor whose log of a group ends latest.
func mostComplete(survivors []*Survivor, g entry.GroupID) *Survivor {
	end := func(s *Survivor) entry.Position {
		_, last, _ := s.log.Bounds(g)
		return last
	}
	return slices.MaxFunc(survivors, func(a, b *Survivor) int { return end(a).Compare(end(b)) })
}

// sharedWith returns the index up to which the promoted standby had the same entries of a group as this broker. The
// standby's last entries may come from a deposed leader, and only those up to its cut are sure to be committed.
func (s *Survivor) sharedWith(t *apitypes.Takeover, g entry.GroupID) uint64 {
	if int(g) >= len(t.Groups) {
		return t.Indexes[uint32(g)]
	}
	end := t.Groups[g]
	_, last, _ := s.log.Bounds(g)
	if term, err := s.log.Term(g, end.Index); last.Term == end.Term || (err == nil && term == end.Term) {
		return end.Index
	}
	return t.Indexes[uint32(g)]
}

// readRemnant replays a group's log, as a start of its broker would. The caller must close the streams' files.
func (s *Survivor) readRemnant(g entry.GroupID, cut uint64) (remnant, error) {
	state, from, err := raftgroup.Restore(s.log, g, queue.NewMachine, queue.Restore)
	if err != nil {
		return remnant{}, err
	}
	streams, err := openStreams(streamsConfig(s.directory(), g), state)
	if err != nil {
		return remnant{}, err
	}
	_, err = s.replay(g, from.At, applyToQueues(state, streams))
	if err := errors.Join(err, streams.Flush()); err != nil {
		streams.Close()
		return remnant{}, err
	}
	return remnant{id: g, log: s.log, state: state, cut: cut, streams: &bodies.StreamParts{Files: streams}}, nil
}

// writeRemnants writes the streams of all groups first, as the format demands.
func writeRemnants(out *backupfile.Writer, remnants []remnant, known *topology.State) error {
	for _, r := range remnants {
		if err := r.writeStreams(out); err != nil {
			return fmt.Errorf("group %d: %w", r.id, err)
		}
	}
	for _, r := range remnants {
		if err := r.write(out, known); err != nil {
			return fmt.Errorf("group %d: %w", r.id, err)
		}
	}
	return nil
}

// afterCut yields the queued messages that were stored after the cut. It skips the queues that the given topology
// lacks, and the internal queues with an exchange's recent messages (histories). Each remaining TTL is measured
// from the time of the group's last entry.
func (r remnant) afterCut(known *topology.State) iter.Seq[*queue.Backlogged] {
	return func(yield func(*queue.Backlogged) bool) {
		// The time 0 selects the time of the last entry, and nil selects all queues.
		backlog := r.state.Snapshot().Backlog(0, nil)
		for m := new(queue.Backlogged); backlog.Next(m); {
			q := known.QueueByID(m.Queue)
			// Ref.Index is the index of the log entry that holds the message's body.
			if m.Ref.Index > r.cut && q != nil && !q.IsHistory() && !yield(m) {
				return
			}
		}
	}
}

// countLater adds the messages after the cut to a backup's head, and returns their queues.
func countLater(remnants []remnant, known *topology.State, head *backupfile.Head) []*topology.Queue {
	has := make(map[entry.QueueID]bool)
	for _, r := range remnants {
		for m := range r.afterCut(known) {
			has[m.Queue] = true
			head.Messages++
			head.Bytes += uint64(m.Ref.Size)
			// A message that pauses before a retry counts as delayed too.
			if m.Delayed || m.Retry.Pause > 0 {
				head.Delayed++
			}
			// Acquired counts how often the message was requeued. Returned counts such messages, not basic.return.
			if m.Retry.Acquired > 0 {
				head.Returned++
			}
		}
	}
	return slices.DeleteFunc(known.Registry().All(), func(q *topology.Queue) bool { return !has[q.ID] })
}

// write reads the bodies of the messages after the cut from the log, and adds the messages to the backup.
func (r remnant) write(out *backupfile.Writer, known *topology.State) (err error) {
	var content, buffer, encoded []byte
	for m := range r.afterCut(known) {
		content, buffer, err = r.log.ReadPart(r.id, m.Ref, buffer)
		// The queue keeps a message's annotations apart from the logged content, and a backup needs both in one.
		if err == nil && m.Annotations != "" {
			content, err = bodies.Annotated(content, m.Annotations)
		}
		if err != nil {
			return err
		}
		// A consumer at the promoted site may have seen the message already. At the cut, it may have been in another
		// queue, from which it was moved or dead-lettered later. Or its publisher may have sent it again.
		m.Redelivered = true
		// A backup lists one Copy for each queue that has the content. Here each queue's message is written alone.
		copies := []backupfile.Copy{bodies.CopyOf(m, r.clocks.DateOf(r.id, r.state.Now()))}
		encoded = backupfile.AppendMessage(encoded[:0], &backupfile.Message{Content: content, Copies: copies})
		if err := out.Messages(encoded); err != nil {
			return err
		}
	}
	return nil
}
