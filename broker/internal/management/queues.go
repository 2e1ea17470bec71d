package management

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/figures"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// Queues returns the queues unsorted. Sorting under the topology's lock would block changes, and
// the publishers that wait behind them.
func (s *Source) Queues() []admin.Queue {
	var records []*topology.Queue
	s.topology(func(state *topology.State) { records = state.UnsortedQueues() })
	if s.IsReady() {
		s.Counters.Totals.KeepOnly(records)
	}
	return s.describe(amqpserver.WithoutReplyQueues(records))
}

// LedQueues implements admin.Source.
func (s *Source) LedQueues() []admin.Queue {
	var records []*topology.Queue
	s.topology(func(state *topology.State) { records = state.UnsortedQueues() })
	leads := make(map[entry.GroupID]bool)
	records = slices.DeleteFunc(amqpserver.WithoutReplyQueues(records), func(q *topology.Queue) bool {
		if _, known := leads[q.Group]; !known {
			leader, _ := s.home(q.Group)
			leads[q.Group] = leader == s.Name
		}
		return !leads[q.Group]
	})
	return s.describeWith(records, func(id entry.GroupID, ids []entry.QueueID) ([]gateway.QueueCounts, uint64) {
		return s.ownCounts(id, ids, (*queuegroup.Group).CountSinceLead)
	})
}

// queueNames caches the sorted queue names for one version of the topology.
type queueNames struct {
	version uint64
	list    []admin.QueueName
}

func (s *Source) QueueNames() []admin.QueueName {
	if !s.isOpen.Load() {
		return nil
	}
	version := s.Metadata.Version()
	if known := s.names.Load(); known != nil && known.version == version {
		return known.list
	}
	var records []*topology.Queue
	s.topology(func(state *topology.State) { records = state.UnsortedQueues() })
	records = amqpserver.WithoutReplyQueues(records)
	names := &queueNames{version, make([]admin.QueueName, len(records))}
	for i, q := range records {
		names.list[i] = admin.QueueName{Vhost: q.Vhost, Name: q.Name}
	}
	slices.SortFunc(names.list, func(a, b admin.QueueName) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name))
	})
	s.names.Store(names)
	return names.list
}

func (s *Source) Describe(names []admin.QueueName) []admin.Queue {
	records := make([]*topology.Queue, 0, len(names))
	s.topology(func(state *topology.State) {
		for _, q := range names {
			if record := state.Queue(q.Vhost, q.Name); record != nil {
				records = append(records, record)
			}
		}
	})
	return s.describe(records)
}

func (s *Source) Queue(vhost, name string) (admin.Queue, []admin.Consumer, error) {
	var record *topology.Queue
	s.topology(func(state *topology.State) { record = state.Queue(vhost, name) })
	if record == nil {
		return admin.Queue{}, nil, admin.ErrNotFound
	}
	var consumers []admin.Consumer
	if s.IsReady() {
		consumers = s.server.ConsumersOf(record.ID)
	}
	return s.describe([]*topology.Queue{record})[0], consumers, nil
}

func (s *Source) Holders(vhost, name string) []admin.Holder {
	var record *topology.Queue
	s.topology(func(state *topology.State) { record = state.Queue(vhost, name) })
	if record == nil || !s.IsReady() {
		return nil
	}
	return s.server.HoldersOf(record.ID)
}

// describe returns the queues with their counts. The totals carry over leader changes.
func (s *Source) describe(records []*topology.Queue) []admin.Queue {
	return s.describeWith(records, func(id entry.GroupID, ids []entry.QueueID) ([]gateway.QueueCounts, uint64) {
		counts, term := s.counts(id, ids, s.Living())
		for i, q := range ids {
			s.Counters.Totals.Record(q, queuegroup.Epoch(id, term, &counts[i]), &counts[i])
		}
		return counts, term
	})
}

// describeWith is like describe. It calls count once per group, concurrently.
func (s *Source) describeWith(records []*topology.Queue, count func(entry.GroupID, []entry.QueueID) (counts []gateway.QueueCounts, term uint64)) []admin.Queue {
	if len(records) == 0 {
		return nil // The broker may be starting.
	}
	queues := make([]admin.Queue, len(records))
	byGroup := make(map[entry.GroupID][]int)
	var owners map[string]string
	for i, q := range records {
		if q.Owner != "" && owners == nil && s.IsReady() {
			owners = s.server.ConnectionNames()
		}
		byGroup[q.Group] = append(byGroup[q.Group], i)
		queues[i] = admin.Queue{
			Vhost: q.Vhost, Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete,
			Arguments: q.Arguments, Applied: policiesOf(q.Policies()), Type: q.Type, AckQuorum: q.AckQuorum, Group: uint32(q.Group),
			Owner: cmp.Or(owners[q.Owner], q.Owner), // A connection at another broker is shown by its id.
		}
	}
	living := s.Living()
	var asking sync.WaitGroup
	for id, places := range byGroup {
		leader, members := s.home(id)
		members = slices.Clone(members) // The group's queues share this copy.
		state := stateOf(leader, members, living)
		ids := make([]entry.QueueID, len(places))
		for i, place := range places {
			ids[i] = records[place].ID
			q := &queues[place]
			q.Node, q.State, q.Members = leader, state, members
		}
		asking.Go(func() {
			counts, term := count(id, ids)
			for i, c := range counts {
				q := &queues[places[i]]
				q.Stale, q.Epoch = term == 0, queuegroup.Epoch(id, term, &c)
				q.Ready, q.Unacked, q.Consumers = c.Ready, c.Unacked, c.Consumers
				q.ReadyBytes, q.UnackedBytes = splitBytes(c)
				q.Oldest = older(q.Oldest, c.Oldest)
				q.Counters = figures.Counters{
					Publish: c.Published, Confirm: c.Published, Deliver: c.Delivered, DeliverNoAck: c.DeliveredNoAck,
					Redeliver: c.Redelivered, Get: c.Got, GetNoAck: c.GotNoAck, Ack: c.Acked,
				}
			}
		})
	}
	asking.Wait()
	s.addLeft(records, queues)
	return queues
}

// addLeft adds the messages that moving queues still have in their former groups.
func (s *Source) addLeft(records []*topology.Queue, queues []admin.Queue) {
	places := make(map[entry.GroupID][]int)
	for i, q := range records {
		if q.Former != 0 {
			places[q.Former] = append(places[q.Former], i)
		}
	}
	living := s.Living()
	for id, in := range places {
		ids := make([]entry.QueueID, len(in))
		for i, place := range in {
			ids[i] = records[place].ID
		}
		counts, _ := s.counts(id, ids, living)
		for i, c := range counts {
			q := &queues[in[i]]
			ready, unacked := splitBytes(c)
			q.Ready, q.Unacked, q.ReadyBytes, q.UnackedBytes = q.Ready+c.Ready, q.Unacked+c.Unacked, q.ReadyBytes+ready, q.UnackedBytes+unacked
			q.Oldest = older(q.Oldest, c.Oldest)
		}
	}
}

// older returns the earlier of t and other, which is in Unix nanoseconds. It ignores zero values.
func older(t time.Time, other int64) time.Time {
	if at := time.Unix(0, other); other > 0 && (t.IsZero() || at.Before(t)) {
		return at
	}
	return t
}

// home returns a group's current or last known leader, and the brokers that have a copy.
func (s *Source) home(id entry.GroupID) (leader string, members []string) {
	members = s.Layout.BrokersOf(id)
	if id >= entry.Volatile && len(members) > 0 {
		return members[0], members
	}
	if w := s.Gateways.Get(id); w != nil {
		leader = w.Leader()
	}
	return leader, members
}

// stateOf returns a queue's state in RabbitMQ's words. A leader without a majority confirms
// nothing.
func stateOf(leader string, members, living []string) string {
	alive := 0
	for _, name := range members {
		if slices.Contains(living, name) {
			alive++
		}
	}
	switch {
	case len(members) > 1 && alive <= len(members)/2:
		return "minority"
	case slices.Contains(living, leader):
		return "running"
	}
	return "down"
}

// counts returns the counts of queues from their group's leader, and the leader's term. The term is
// 0 if no leader answered, or if the term changed during the call.
func (s *Source) counts(id entry.GroupID, ids []entry.QueueID, living []string) (counts []gateway.QueueCounts, term uint64) {
	leader, _ := s.home(id)
	w := s.Gateways.Get(id)
	if w == nil || leader == s.Name || !slices.Contains(living, leader) {
		return s.ownCounts(id, ids, (*queuegroup.Group).Count)
	}
	ctx, cancel := context.WithTimeout(s.Context, answerTime)
	defer cancel()
	_, term = w.Known()
	counts, err := w.CountNow(ctx, ids)
	if err != nil {
		return s.ownCounts(id, ids, (*queuegroup.Group).Count)
	}
	if _, after := w.Known(); after != term {
		term = 0
	}
	return counts, term
}

// ownCounts is like counts, but reads this broker's copy. A mirror knows how many messages there
// are, but not which are unacked. Without a copy all counts are zero.
func (s *Source) ownCounts(id entry.GroupID, ids []entry.QueueID, count func(*queuegroup.Group, entry.QueueID) gateway.QueueCounts) (counts []gateway.QueueCounts, term uint64) {
	type reading struct {
		counts []gateway.QueueCounts
		term   uint64
	}
	var own reading
	if g := s.QueueGroups.Get(id); g != nil {
		ctx, cancel := context.WithTimeout(s.Context, answerTime)
		defer cancel()
		own, _ = raftgroup.Look(ctx, g.Loop(), func() reading {
			r := reading{make([]gateway.QueueCounts, len(ids)), g.Loop().Term()}
			for i, q := range ids {
				r.counts[i] = count(g, q)
			}
			return r
		})
	}
	if own.counts == nil {
		return make([]gateway.QueueCounts, len(ids)), 0
	}
	return own.counts, own.term
}

// splitBytes divides a queue's bytes in proportion to its ready and unacked counts, because their
// sizes are not tracked separately.
func splitBytes(c gateway.QueueCounts) (ready, unacked uint64) {
	if c.Ready+c.Unacked == 0 {
		return 0, 0
	}
	ready = uint64(float64(c.Bytes) * float64(c.Ready) / float64(c.Ready+c.Unacked))
	return ready, c.Bytes - ready
}
