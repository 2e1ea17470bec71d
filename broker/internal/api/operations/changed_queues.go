package operations

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ChangedQueues implements sampling.Source.
func (s *Source) ChangedQueues() (names []apitypes.QueueName) {
	changes := s.askForChanges()
	var changed []*topology.Queue
	s.View(func(state *topology.State) {
		anyUnknown := false
		for id, c := range changes {
			base.Put(&s.cursors, id, c.Cursor)
			anyUnknown = anyUnknown || c.All
			for _, id := range c.Queues {
				if q := state.QueueByID(id); q != nil {
					changed = append(changed, q)
				}
			}
		}
		if !anyUnknown {
			return
		}
		for _, q := range state.Registry().Unsorted() {
			if c := changes[q.Group]; c != nil && c.All {
				changed = append(changed, q)
			}
		}
	})
	for _, q := range messaging.WithoutHiddenQueues(changed) {
		names = append(names, apitypes.QueueName{Vhost: q.Vhost, Name: q.Name})
	}
	return names
}

// askForChanges asks the leaders of all groups that have queues, at the same time.
func (s *Source) askForChanges() map[entry.GroupID]*groupmsg.Changes {
	ctx, cancel := context.WithTimeout(s.Life.Context(), answerTime)
	defer cancel()
	changes, living := make(map[entry.GroupID]*groupmsg.Changes), s.Membership.Peers.Living()
	var asking sync.WaitGroup
	for id, w := range s.Gateways.All() {
		if read(s, func(state *topology.State) int { return state.Registry().QueuesIn(id) }) == 0 {
			continue
		}
		c := &groupmsg.Changes{All: true}
		changes[id] = c
		if leader, members := s.Home(id); stateOf(leader, members, living) == "running" {
			asking.Go(func() { *c = w.Requests.Changes(ctx, s.cursors[id]) })
		}
	}
	asking.Wait()
	return changes
}
