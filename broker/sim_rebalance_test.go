package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/replicate"
)

// move requests that a replica of a group be moved to another broker. If the replicas are then spread
// unevenly, the brokers move the replica back.
func (s *simulation) move(by *simProcess, g entry.GroupID) {
	members := by.broker.layout.Members()
	has, lacks := members.Groups[g].Brokers, []uint64(nil)
	for _, b := range members.Brokers {
		if !slices.Contains(has, b.Number) {
			lacks = append(lacks, b.Number)
		}
	}
	if len(lacks) == 0 {
		return
	}
	from, to := has[s.random.IntN(len(has))], lacks[s.random.IntN(len(lacks))]
	s.counts.moves++
	s.tell("%s asks to move a copy of group %d from broker %d to broker %d", by.of.name, g, from, to)
	by.changeMembers(func(m *memberlist.Members) (*memberlist.Members, error) {
		p := m.Groups[g]
		if len(p.Before) > 0 || !slices.Contains(p.Brokers, from) || slices.Contains(p.Brokers, to) {
			return nil, nil
		}
		brokers := slices.Clone(p.Brokers)
		brokers[slices.Index(brokers, from)] = to
		next := m.NextVersion()
		next.Groups[g].Before, next.Groups[g].Brokers = p.Brokers, brokers
		return next, nil
	})
}

// changeMembers requests a change of the member list, with a timeout, as an operator would.
func (p *simProcess) changeMembers(change func(*memberlist.Members) (*memberlist.Members, error)) {
	go func() {
		ctx, cancel := context.WithTimeout(p.broker.life.Context(), 2*time.Second)
		defer cancel()
		_ = p.broker.metadata.ChangeMembers(ctx, change)
	}()
}

// join asks the cluster to admit the broker, and then starts it.
func (b *simBroker) join() {
	if b.asks {
		return
	}
	b.asks = true
	s := b.s
	go func() {
		for i := 0; !s.over; i++ {
			pass(20*time.Millisecond + time.Duration(slices.Index(s.brokers, b))*time.Microsecond) // Stagger the requests to keep their order deterministic.
			p := s.brokers[i%len(s.brokers)].process
			if s.over || p == nil || !p.ready {
				continue
			}
			ctx, cancel := context.WithTimeout(p.broker.life.Context(), 2*time.Second)
			err := p.broker.metadata.ChangeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
				return placement.Join(m, b.name, b.name, uint64(b.incarnation))
			})
			cancel()
			if err != nil {
				continue
			}
			members := p.broker.metadata.Members()
			s.posted.post("join "+b.name, func() {
				s.tell("%s joins", b.name)
				b.members = members
				b.start()
			})
			return
		}
	}()
}

// played lets a background goroutine run a function on the driver (the goroutine that runs the
// simulation's events), before the next event.
func (p *simProcess) played(what string, do func() error) error {
	done := make(chan error, 1)
	p.s.posted.post(p.of.name+" "+what, func() {
		if p.dead {
			done <- errSimDead
			return
		}
		done <- do()
	})
	return <-done
}

var errSimBusy = errors.New("earlier writes are not on the disk yet")

// simReplicas opens and drops replicas on the simulated disk.
type simReplicas struct {
	*simProcess
	stores stores
}

func (p simReplicas) Open(id entry.GroupID) error {
	return p.played(fmt.Sprint("opens ", id), func() error {
		p.s.tell("%s opens group %d", p.of.name, id)
		return p.openGroup(id, p.stores)
	})
}

func (p simReplicas) Run(l *raftgroup.Loop) {
	_ = p.played("runs "+l.Name(), func() error {
		p.run(p.loops[slices.IndexFunc(p.loops, func(s *simLoop) bool { return s.Loop == l })])
		return nil
	})
}

func (p simReplicas) Forget(id entry.GroupID, reached entry.Position) error {
	for {
		err := p.played(fmt.Sprint("forgets ", id), func() error { return p.forget(id, reached) })
		if !errors.Is(err, errSimBusy) {
			return err
		}
		pass(time.Millisecond)
	}
}

func (p *simProcess) keepMembers(m *memberlist.Members) error {
	return p.played("keeps members", func() error {
		p.of.members = m
		return nil
	})
}

// forget simulates log.Log.Forget.
func (p *simProcess) forget(id entry.GroupID, reached entry.Position) error {
	d := p.of.disk
	if slices.ContainsFunc(d.waiting, func(a simAppend) bool { return a.group == id }) {
		return errSimBusy
	}
	p.s.tell("%s forgets group %d", p.of.name, id)
	if err := p.of.promises.Keep(id, reached); err != nil {
		return err
	}
	for _, logs := range []map[entry.GroupID]*simLog{d.durable, d.seen} {
		state := simLogOf(logs, id).state
		delete(logs, id)
		if state != nil {
			simLogOf(logs, id).state = &replicate.HardState{Term: state.Term, Vote: state.Vote}
		}
	}
	delete(p.groups, id)
	delete(p.bodies, id)
	return nil
}

// readsFrom returns the process from which this broker reads a group's message bodies, or nil.
func (p *simProcess) readsFrom(g entry.GroupID) *simProcess {
	for _, from := range append([]*simBroker{p.of}, p.s.brokers...) {
		if q := from.process; q != nil && q.groups[g] != nil && q.broker.groups.Get(g) != nil && q.broker.cluster.Elections.IsVoter(g) {
			return q
		}
	}
	return nil
}

// settled describes a misplaced replica, or returns "" if there is none.
func (p *simProcess) settled() string {
	for g := range p.s.groups() {
		if has, wanted := p.groups[g] != nil, p.broker.layout.HasReplica(p.of.name, g); has != wanted {
			return fmt.Sprintf("broker %s: has a copy of group %d = %v, want %v", p.of.name, g, has, wanted)
		}
		if members := p.broker.layout.Members(); len(members.Groups[g].Before) > 0 {
			return fmt.Sprintf("group %d is still moving to the brokers %v", g, members.Groups[g].Brokers)
		}
		if l := p.of.disk.durable[g]; l != nil && p.groups[g] == nil && (l.last().Index > 0 || len(l.bodies) > 0) {
			return fmt.Sprintf("%s has leftover entries of group %d", p.of.name, g)
		}
	}
	return ""
}
