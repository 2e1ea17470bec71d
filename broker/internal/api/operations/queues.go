package operations

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Queues returns the queues unsorted. Sorting under the topology's lock would block changes to the
// topology, and also the publishers that wait behind those changes.
func (s *Source) Queues() []apitypes.Queue {
	records := read(s, unsortedQueues)
	if s.Life.Ready() {
		s.Counters.Totals.KeepOnly(records)
	}
	return s.describe(messaging.WithoutHiddenQueues(records))
}

// LedQueues implements httpserver.Source.
func (s *Source) LedQueues() []apitypes.Queue {
	records := read(s, unsortedQueues)
	leads := make(map[entry.GroupID]bool)
	records = slices.DeleteFunc(messaging.WithoutHiddenQueues(records), func(q *topology.Queue) bool {
		if _, known := leads[q.Group]; !known {
			leader, _ := s.Home(q.Group)
			leads[q.Group] = leader == s.Name
		}
		return !leads[q.Group]
	})
	queues := s.describeWith(records, func(id entry.GroupID, ids []entry.QueueID) ([]groupmsg.QueueCounts, uint64) {
		return s.ownCounts(id, ids, (*queuegroup.Counts).CountSinceLead)
	})
	s.addPriorities(records, queues)
	return queues
}

// addPriorities sets ReadyByPriority in queues that this broker leads. These counts are not part of
// groupmsg.QueueCounts, because they take longer to read and no other broker needs them.
func (s *Source) addPriorities(records []*topology.Queue, queues []apitypes.Queue) {
	indexes := make(map[entry.GroupID][]int)
	for i, q := range records {
		if queues[i].Ready > 0 && (q.Type == "quorum" || q.Arguments["x-max-priority"] != nil) {
			indexes[q.Group] = append(indexes[q.Group], i)
		}
	}
	ctx, cancel := context.WithTimeout(s.Life.Context(), answerTime)
	defer cancel()
	for id, in := range indexes {
		g := s.QueueGroups.Get(id)
		if g == nil {
			continue
		}
		counts, _ := raftgroup.AskReadOnly(ctx, g.Loop(), func() []map[uint8]uint64 {
			counts := make([]map[uint8]uint64, len(in))
			for i, index := range in {
				counts[i] = g.Counts.ReadyByPriority(records[index].ID)
			}
			return counts
		})
		for i, ready := range counts {
			queues[in[i]].ReadyByPriority = ready
		}
	}
}

// AddHeadTimestamps implements metrics.Source.
func (s *Source) AddHeadTimestamps(queues []apitypes.Queue) {
	var records []*topology.Queue
	var indexes []int
	s.View(func(state *topology.State) {
		for i := range queues {
			if q := &queues[i]; q.Node == s.Name && q.HasHead() {
				if record := state.Queue(q.Vhost, q.Name); record != nil {
					records, indexes = append(records, record), append(indexes, i)
				}
			}
		}
	})
	if len(records) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(s.Life.Context(), agesTime)
	defer cancel()
	timestamps := s.Messages.HeadTimestamps(ctx, records, len(s.QueueNames()))
	for i, record := range records {
		queues[indexes[i]].HeadTimestamp = timestamps[record.ID]
	}
}

// queueNames caches the sorted queue names for one version of the topology.
type queueNames struct {
	version uint64
	list    []apitypes.QueueName
}

func (s *Source) QueueNames() []apitypes.QueueName {
	if !s.isOpen.Load() {
		return nil
	}
	version := s.Metadata.Version()
	if known := s.names.Load(); known != nil && known.version == version {
		return known.list
	}
	records := read(s, unsortedQueues)
	if s.Life.Ready() {
		s.Counters.Totals.KeepOnly(records)
	}
	records = messaging.WithoutHiddenQueues(records)
	names := &queueNames{version, make([]apitypes.QueueName, len(records))}
	for i, q := range records {
		names.list[i] = apitypes.QueueName{Vhost: q.Vhost, Name: q.Name}
	}
	base.Sort(names.list, apitypes.QueueName.Compare)
	s.names.Store(names)
	return names.list
}

func (s *Source) Describe(names []apitypes.QueueName) []apitypes.Queue {
	records := make([]*topology.Queue, 0, len(names))
	s.View(func(state *topology.State) {
		for _, q := range names {
			if record := state.Queue(q.Vhost, q.Name); record != nil {
				records = append(records, record)
			}
		}
	})
	return s.describe(records)
}

func (s *Source) Queue(vhost, name string) (apitypes.Queue, []apitypes.Consumer, error) {
	var record *topology.Queue
	s.View(func(state *topology.State) {
		record = state.Queue(vhost, name)
		if exchange, isDelayQueue := topology.CutDelayQueue(name); isDelayQueue {
			record = topology.DelayQueue(state, vhost, exchange)
		}
	})
	if record == nil {
		return apitypes.Queue{}, nil, apitypes.ErrNotFound
	}
	var consumers []apitypes.Consumer
	if s.Life.Ready() {
		consumers = s.messaging.ConsumersOf(record.ID)
	}
	q := s.describe([]*topology.Queue{record})[0]
	q.InForce = settingsInForce(record, s.DefaultDeliveryLimit)
	return q, consumers, nil
}

func (s *Source) Holders(vhost, name string) []apitypes.Holder {
	var record *topology.Queue
	s.View(func(state *topology.State) { record = state.Queue(vhost, name) })
	if record == nil || !s.Life.Ready() {
		return nil
	}
	return s.messaging.HoldersOf(record.ID)
}

// describe returns the queues with their counts. The running totals, such as the number of acks,
// survive leader changes.
func (s *Source) describe(records []*topology.Queue) []apitypes.Queue {
	return s.describeWith(records, func(id entry.GroupID, ids []entry.QueueID) ([]groupmsg.QueueCounts, uint64) {
		counts, term := s.counts(id, ids, s.Membership.Peers.Living())
		for i, q := range ids {
			s.Counters.Totals.Record(q, counting.Epoch(id, term, &counts[i]), &counts[i])
		}
		return counts, term
	})
}

// describeWith is like describe, but gets the counts from the given function. It calls that function
// once per group, concurrently.
func (s *Source) describeWith(records []*topology.Queue, count func(entry.GroupID, []entry.QueueID) (counts []groupmsg.QueueCounts, term uint64)) []apitypes.Queue {
	if len(records) == 0 {
		return nil // The broker may be starting.
	}
	queues := make([]apitypes.Queue, len(records))
	byGroup := make(map[entry.GroupID][]int)
	var owners map[string]string
	for i, q := range records {
		if q.Owner != "" && owners == nil && s.Life.Ready() {
			owners = s.messaging.ConnectionNames()
		}
		byGroup[q.Group] = append(byGroup[q.Group], i)
		queues[i] = apitypes.Queue{
			Vhost: q.Vhost, Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete,
			Arguments: q.Arguments, Type: q.Type, Group: uint32(q.Group), BrokenExchange: s.brokenExchange(q),
		}
		if applied := q.Policies(); applied != nil {
			queues[i].Policy, queues[i].Operator, queues[i].Effective = apitypes.OrNull(applied.Policy), apitypes.OrNull(applied.Operator), applied.Definition
			queues[i].OverflowByPolicy = q.OverflowByPolicy()
			queues[i].Overrides, queues[i].Paused = q.Overrides().Settings(), q.IsPaused()
		}
		addMirroring(&queues[i], q)
		addDeliveryLimit(&queues[i], q, s.DefaultDeliveryLimit)
		if q.Owner != "" { // A connection at another broker is shown by its id.
			queues[i].Owner = &apitypes.Owner{Name: cmp.Or(owners[q.Owner], q.Owner)}
		}
	}
	living := s.Membership.Peers.Living()
	quorums := queueargs.NewAckQuorums(s.Layout.PresentReplicas(), s.AckQuorum)
	var asking sync.WaitGroup
	for id, indexes := range byGroup {
		leader, members := s.Home(id)
		members = slices.Clone(members) // The group's queues share this copy.
		state := stateOf(leader, members, living)
		online := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return !slices.Contains(living, name) })
		absent := s.Membership.AbsentReplicas(id)
		ids := make([]entry.QueueID, len(indexes))
		for i, index := range indexes {
			ids[i] = records[index].ID
			q := &queues[index]
			q.Node, q.State, q.Members, q.Online = leader, state, members, online
			if record := records[index]; !record.InMemory() {
				q.AckQuorum, q.AckQuorumNote = quorums.Describe(record)
				q.AckQuorumShortage = quorums.Shortage(quorums.OfQueue(record), absent)
			}
		}
		asking.Go(func() {
			counts, term := count(id, ids)
			for i, c := range counts {
				q := &queues[indexes[i]]
				q.Stale, q.Epoch = term == 0, counting.Epoch(id, term, &c)
				q.CountsUnknown = state == stateMinority || (q.Stale && c.Messages() == 0)
				addMessages(q, &c, s.Membership.Clock)
				q.Consumers, q.Events, q.Gauges, q.GetsDeadLetters = c.Consumers, c.Events, c.Gauges, c.GetsDeadLetters
				if records[indexes[i]].IsStream() {
					q.QueueStream = streamOf(&c)
				}
				q.Counters = figures.Counters{
					Publish: c.Published, Confirm: c.Published, Deliver: c.Delivered, DeliverNoAck: c.DeliveredNoAck,
					Redeliver: c.Redelivered, Get: c.Got, GetNoAck: c.GotNoAck, GetEmpty: c.GotNothing, Ack: c.Acked,
				}
			}
		})
	}
	asking.Wait()
	return queues
}

// addMessages adds a group's message counts to q. It divides the bytes in proportion to the counts,
// because the bytes of ready, unacked and delayed messages are not tracked separately.
func addMessages(q *apitypes.Queue, c *groupmsg.QueueCounts, clock *clustertime.Clock) {
	q.ExtraMemory += c.ExtraMemory
	if all := c.Messages(); all > 0 {
		bytesOf := func(messages uint64) uint64 { return uint64(float64(c.Bytes) * float64(messages) / float64(all)) }
		q.Ready, q.BytesReady = q.Ready+c.Ready, q.BytesReady+bytesOf(c.Ready)
		q.Unacked, q.BytesUnacked = q.Unacked+c.Unacked, q.BytesUnacked+bytesOf(c.Ready+c.Unacked)-bytesOf(c.Ready)
		q.Delayed, q.Bytes = q.Delayed+c.Delayed, q.Bytes+c.Bytes
	}
	if c.Delayed > 0 {
		due := clock.Date().Add(c.DueIn).UnixMilli()
		q.NextDue = min(cmp.Or(q.NextDue, due), due)
	}
	// q.Oldest only gives ages, which count on this broker's wall clock.
	if at := time.Unix(0, c.Oldest).Add(clock.OwnError()); c.Oldest > 0 && (q.Oldest.IsZero() || at.Before(q.Oldest)) {
		q.Oldest = at
	}
}

// Home returns a group's current or last known leader, and the brokers that have a replica.
func (s *Source) Home(id entry.GroupID) (leader string, members []string) {
	members = s.Layout.BrokersOf(id)
	if id >= entry.Volatile && len(members) > 0 {
		return members[0], members
	}
	if w := s.Gateways.Get(id); w != nil {
		leader = w.Leader()
	}
	return leader, members
}

const stateMinority = "minority"

// stateOf returns a queue's state in RabbitMQ's words. It checks the majority first, because a leader
// without a majority confirms nothing.
func stateOf(leader string, members, living []string) string {
	lives := func(name string) bool { return slices.Contains(living, name) }
	switch {
	case len(members) > 1 && !placement.IsMajority(members, lives):
		return stateMinority
	case lives(leader):
		return "running"
	}
	return "down"
}

// counts asks the group's leader for the counts of queues, and also returns the leader's
// term. The term is 0 if no leader answered, or if the term changed during the call.
func (s *Source) counts(id entry.GroupID, ids []entry.QueueID, living []string) (counts []groupmsg.QueueCounts, term uint64) {
	leader, _ := s.Home(id)
	w := s.Gateways.Get(id)
	if w == nil || leader == s.Name || !slices.Contains(living, leader) {
		return s.ownCounts(id, ids, (*queuegroup.Counts).Count)
	}
	ctx, cancel := context.WithTimeout(s.Life.Context(), answerTime)
	defer cancel()
	_, term = w.Known()
	counts, err := w.Requests.CountNow(ctx, ids)
	if err != nil {
		return s.ownCounts(id, ids, (*queuegroup.Counts).Count)
	}
	if _, after := w.Known(); after != term {
		term = 0
	}
	return counts, term
}

// ownCounts is like counts, but reads this broker's replica. A mirror knows how many messages there
// are, but not which are unacked. If this broker has no replica, all counts are zero.
func (s *Source) ownCounts(id entry.GroupID, ids []entry.QueueID, count func(*queuegroup.Counts, entry.QueueID) groupmsg.QueueCounts) (counts []groupmsg.QueueCounts, term uint64) {
	counts = make([]groupmsg.QueueCounts, len(ids))
	g := s.QueueGroups.Get(id)
	if g == nil {
		return counts, 0
	}
	type reading struct {
		counts []groupmsg.QueueCounts
		term   uint64
	}
	for start := 0; start < len(ids); start += gateway.MaxCounted { // The loop does other work in between.
		part := ids[start:min(start+gateway.MaxCounted, len(ids))]
		ctx, cancel := context.WithTimeout(s.Life.Context(), answerTime)
		own, err := raftgroup.AskReadOnly(ctx, g.Loop(), func() reading {
			r := reading{make([]groupmsg.QueueCounts, len(part)), g.Loop().Term()}
			for i, q := range part {
				r.counts[i] = count(g.Counts, q)
			}
			return r
		})
		cancel()
		if err != nil {
			return counts, 0
		}
		copy(counts[start:], own.counts)
		if start == 0 {
			term = own.term
		} else if own.term != term {
			term = 0
		}
	}
	return counts, term
}
