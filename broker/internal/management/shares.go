package management

import (
	"context"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// Shares implements admin.Source. It asks the leaders of all groups at once.
func (s *Source) Shares() admin.Shares {
	shares := admin.Shares{Brokers: make(map[string]admin.Share)}
	if !s.isOpen.Load() {
		return shares
	}
	members := s.Layout.Members()
	reaches := func(uint64) bool { return true }
	if s.Membership != nil {
		reaches = s.Membership.Reaches
	}
	then, moves := cluster.Ahead(members, reaches)
	shares.Moves = moves
	leaders, needed := s.needed(len(members.Groups))
	for i := range members.Brokers {
		b := &members.Brokers[i]
		if b.State == topology.Removed {
			continue
		}
		share := admin.Share{Copies: copiesOn(members, b.Number), CopiesAhead: copiesOn(then, b.Number), MayStop: true}
		for g, p := range members.Groups {
			if leaders[g] == b.Name {
				share.Leads++
			}
			if slices.Contains(needed[g], b.Name) || needed[g] == nil && slices.Contains(p.Copies(), b.Number) {
				share.MayStop = false
			}
		}
		shares.Brokers[b.Name] = share
	}
	return shares
}

// needed returns each group's leader, and the brokers that the group can't do without. A group's
// list is nil if its leader did not answer.
func (s *Source) needed(groups int) (leaders []string, needed [][]string) {
	leaders, needed = make([]string, groups), make([][]string, groups)
	ctx, cancel := context.WithTimeout(s.Context, answerTime)
	defer cancel()
	living, tell := s.Living(), s.Metadata.Members() != nil // Release 0.1.0 does not support this request.
	var asking sync.WaitGroup
	for g := range groups {
		w := s.Gateways.Get(entry.GroupID(g))
		if w == nil {
			continue
		}
		leaders[g], _ = w.Known()
		if !tell || !slices.Contains(living, leaders[g]) {
			continue
		}
		asking.Go(func() {
			ids, err := w.Needed(ctx)
			if err != nil {
				return
			}
			needed[g] = []string{leaders[g]}
			for _, id := range ids {
				needed[g] = append(needed[g], s.Layout.Name(id))
			}
		})
	}
	asking.Wait()
	return leaders, needed
}

// copiesOn counts the queue groups that a broker has a copy of. While a group's copies move, they
// count for their previous brokers.
func copiesOn(m *topology.Members, number uint64) (copies int) {
	for _, p := range m.Groups[1:] {
		has := p.Brokers
		if len(p.Before) > 0 {
			has = p.Before
		}
		if slices.Contains(has, number) {
			copies++
		}
	}
	return copies
}

// moveOf returns the brokers that are giving up their copy of a group, and those getting one.
func (s *Source) moveOf(g entry.GroupID) (from, to []string) {
	members := s.Layout.Members()
	if int(g) >= len(members.Groups) || len(members.Groups[g].Before) == 0 {
		return nil, nil
	}
	p := members.Groups[g]
	for _, number := range p.Copies() {
		switch name := members.Member(number).Name; {
		case !slices.Contains(p.Brokers, number):
			from = append(from, name)
		case !slices.Contains(p.Before, number):
			to = append(to, name)
		}
	}
	return from, to
}

// isFixed reports whether an operator has chosen the brokers of a group.
func (s *Source) isFixed(g entry.GroupID) bool {
	members := s.Layout.Members()
	return int(g) < len(members.Groups) && members.Groups[g].Fixed
}
