package operations

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A reader's position is known only to its own broker, and the stream's end and retention to the leader. So a
// broker measures its own readers by asking the leaders, and a leader measures the stored offsets.

const (
	// riskyRetention is the value of RetentionUsed from which a reader needs attention.
	riskyRetention = 0.8
	// maxReadersBehind bounds the cases that a broker reports in each round.
	maxReadersBehind = 1000
	// agesTime bounds AddLagAges, so that another broker gets the list in time even after answerTime.
	agesTime = answerTime / 2
)

func (s *Source) StreamReaders(of apitypes.QueueName) []apitypes.StreamReader {
	if !s.Life.Ready() {
		return nil
	}
	wanted := func(q *topology.Queue) bool {
		return (of.Vhost == "" || q.Vhost == of.Vhost) && (of.Name == "" || q.Name == of.Name)
	}
	ctx, cancel := context.WithTimeout(s.Life.Context(), answerTime)
	defer cancel()
	list := s.storedReaders(ctx, of, wanted)
	live := s.messaging.StreamReaders(wanted)
	var asking sync.WaitGroup
	for id, streams := range byGroupAndStream(live) {
		asking.Go(func() { s.measureGroup(ctx, id, streams) })
	}
	asking.Wait()
	for i := range live {
		list = append(list, live[i].StreamReader)
	}
	return list
}

type readersByStream map[entry.QueueID][]*messaging.LiveReader

// byGroupAndStream omits the readers without a position.
func byGroupAndStream(live []messaging.LiveReader) map[entry.GroupID]readersByStream {
	groups := make(map[entry.GroupID]readersByStream)
	for i := range live {
		if live[i].Position == messaging.NoPosition {
			continue
		}
		q := live[i].Queue
		if groups[q.Group] == nil {
			groups[q.Group] = readersByStream{}
		}
		groups[q.Group][q.ID] = append(groups[q.Group][q.ID], &live[i])
	}
	return groups
}

// measureGroup asks the leader once, and once more for each stream with a reader that lags.
func (s *Source) measureGroup(ctx context.Context, id entry.GroupID, streams readersByStream) {
	ids := slices.Sorted(maps.Keys(streams))
	counts, term := s.counts(id, ids, s.Membership.Peers.Living())
	leader := s.Gateways.Get(id)
	if term == 0 || leader == nil {
		return
	}
	for i, q := range ids {
		measureStream(ctx, leader, q, &counts[i], streams[q])
	}
}

func measureStream(ctx context.Context, leader *gateway.Client, q entry.QueueID, counts *groupmsg.QueueCounts, readers []*messaging.LiveReader) {
	first, next := counts.FirstOffset, counts.NextOffset()
	stream := queue.StreamInfo{First: first, Next: next}
	if next >= chunks.JumpSize { // Only then can the stream have a jump.
		info, err := leader.Stream(ctx, q, "")
		if err != nil {
			return
		}
		stream.Jumps = info.Jumps
	}
	positions := make([]uint64, len(readers))
	for i, r := range readers {
		positions[i] = r.Position
		if !r.HasRead {
			positions[i] = max(r.Position, first)
		}
		setLag(&r.StreamReader, positions[i], stream)
	}
	used := make([]float64, len(readers))
	if slices.Min(positions) < next {
		used, _ = leader.Requests.RetentionUsed(ctx, q, positions) // After an error, the figure stays unknown.
	}
	for i := range used {
		readers[i].RetentionUsed = &used[i]
	}
}

// setLag takes the offset that a reader wants next.
func setLag(r *apitypes.StreamReader, position uint64, stream queue.StreamInfo) {
	if position > 0 {
		r.Offset = new(position - 1)
	}
	r.Missed = stream.Jumps.Messages(position, stream.First)
	r.Lag = new(stream.Jumps.Messages(max(position, stream.First), stream.Next))
}

// storedReaders returns an absent reader for each stored offset of the wanted streams that this broker leads.
func (s *Source) storedReaders(ctx context.Context, of apitypes.QueueName, wanted func(*topology.Queue) bool) (list []apitypes.StreamReader) {
	for id, g := range s.QueueGroups.All() {
		for _, q := range s.ledStreams(id, g, of, wanted) {
			// Each stream gets its own request, so that publishes pass in between.
			named, _ := raftgroup.AskReadOnly(ctx, g.Loop(), func() queuegroup.NamedReaders { return g.Counts.NamedReaders(q.ID) })
			for i, name := range named.Names {
				r := apitypes.StreamReader{Vhost: q.Vhost, Stream: q.Name, Name: name, State: apitypes.ReaderAbsent}
				setLag(&r, named.Positions[i], named.Stream)
				r.StoredOffset, r.RetentionUsed = r.Offset, &named.RetentionUsed[i]
				if named.Positions[i] > named.Stream.Next { // A lag of 0 would look healthy.
					r.Lag, r.RetentionUsed = nil, nil
				}
				list = append(list, r)
			}
		}
	}
	return list
}

// ledStreams returns a group's wanted streams, if this broker leads it. Other queues cost nothing.
func (s *Source) ledStreams(id entry.GroupID, g *queuegroup.Group, of apitypes.QueueName, wanted func(*topology.Queue) bool) (streams []*topology.Queue) {
	if leader, _ := s.Home(id); leader != s.Name || g.Streams() == nil {
		return nil
	}
	ids := g.Streams().IDs()
	if q := s.Metadata.Queue(of.Vhost, of.Name); q != nil && q.Group == id { // An empty stream has no files, but may have offsets.
		ids = []entry.QueueID{q.ID}
	}
	for _, stream := range ids {
		q := read(s, func(state *topology.State) *topology.Queue { return state.QueueByID(stream) })
		if q != nil && wanted(q) {
			streams = append(streams, q)
		}
	}
	return messaging.WithoutHiddenQueues(streams)
}

func findStream(state *topology.State, name apitypes.QueueName) *topology.Queue {
	q := state.Queue(name.Vhost, name.Name)
	if q == nil || !q.IsStream() {
		return nil
	}
	return q
}

func (s *Source) AddLagAges(readers []apitypes.StreamReader) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), agesTime)
	defer cancel()
	for i := range readers {
		readers[i].LagAge = s.lagAge(ctx, &readers[i])
	}
}

func (s *Source) lagAge(ctx context.Context, r *apitypes.StreamReader) *int64 {
	if r.Lag != nil && *r.Lag == 0 {
		return new(int64)
	}
	q := read(s, func(state *topology.State) *topology.Queue { return findStream(state, r.Key()) })
	if r.Lag == nil || q == nil || ctx.Err() != nil {
		return nil
	}
	position := r.Missed
	if r.Offset != nil {
		position += *r.Offset + 1
	}
	millis, known := s.Bodies.StreamTime(ctx, q.Group, q.ID, position)
	if !known {
		return nil
	}
	return new(max(s.Membership.Clock.Date().UnixMilli()-millis, 0))
}

// readersBehind returns the cases of the readers that retention has overtaken, or soon will.
func (s *Source) readersBehind() (cases []apitypes.Case) {
	readers := slices.DeleteFunc(s.StreamReaders(apitypes.QueueName{}), func(r apitypes.StreamReader) bool { return r.Risk() < riskyRetention })
	// A reader that has missed nothing comes first, because it can still be helped.
	base.Sort(readers, func(a, b apitypes.StreamReader) int {
		return cmp.Or(cmp.Compare(a.Missed, b.Missed), cmp.Compare(a.Name, b.Name))
	})
	for _, r := range readers[:min(len(readers), maxReadersBehind)] {
		cases = append(cases, apitypes.Case{
			Vhost: r.Vhost, Queue: r.Stream, Reader: r.Name, Channel: r.Channel, ConsumerTag: r.ConsumerTag, Messages: *r.Lag, Missed: r.Missed,
		})
	}
	return cases
}

func (s *Source) StreamPublishers() []apitypes.StreamPublisher {
	if !s.hasServer.Load() {
		return nil
	}
	return s.messaging.StreamPublishers()
}

func (s *Source) StreamReplica(name apitypes.QueueName) (apitypes.StreamReplica, bool) {
	q := read(s, func(state *topology.State) *topology.Queue { return findStream(state, name) })
	if q == nil || !s.Life.Ready() || s.QueueGroups.Get(q.Group) == nil {
		return apitypes.StreamReplica{}, false
	}
	counts, _ := s.ownCounts(q.Group, []entry.QueueID{q.ID}, (*queuegroup.Counts).Count)
	active := slices.DeleteFunc(s.messaging.ConsumersOf(q.ID), func(c apitypes.Consumer) bool { return !c.Active })
	own := apitypes.StreamReplica{QueueStream: *streamOf(&counts[0]), Node: s.Name, Readers: len(active)}
	if leader := s.Gateways.Get(q.Group); leader != nil {
		_, own.Epoch = leader.Known()
	}
	return own, true
}

func streamOf(c *groupmsg.QueueCounts) *apitypes.QueueStream {
	next := c.NextOffset()
	return &apitypes.QueueStream{First: c.FirstOffset, Next: next, Committed: int64(next) - 1, Segments: c.Segments}
}

func (s *Source) Protocols() map[string]figures.Protocol {
	if !s.hasServer.Load() {
		return nil
	}
	counts := s.messaging.CountProtocols()
	if s.Listeners.Of(listeners.Stream, listeners.Streams) != nil {
		stream := counts[figures.LabelStream]
		s.servers.Stream.Complete(&stream)
		counts[figures.LabelStream] = stream
	}
	return counts
}
