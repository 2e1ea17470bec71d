package standby

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// A site may lose one group's majority, and keep that of the topology. It can then neither switch nor remove its lost
// brokers, but its other groups go on confirming. An operator may abandon such a site:
//
//  1. The standby halts the brokers that it reaches. They propose nothing more, and name the ends of their logs.
//  2. It waits until it has those ends.
//  3. It records its promotion, and tells the brokers, which stop for good.
//
// A halt ends by itself, so that a site goes on if its standby fails before step 3.

const (
	// abandonAfter is how long a site must have named no cut before it may be abandoned.
	abandonAfter = 30 * time.Second
	// haltTime is how long a halt lasts. The standby renews it while it waits.
	haltTime = 30 * time.Second
	// The standby waits for the rest until nothing has arrived for restSilence, and at most for restTime.
	restSilence = 10 * time.Second
	restTime    = 2 * time.Minute
)

// checkAbandonment returns the reason why this standby must not leave a site whose majority the named standby reaches.
func (s *Site) checkAbandonment(witness string, isAsked bool) error {
	obstacle := s.obstacle()
	wait := (abandonAfter - time.Since(s.drought.Load().since)).Round(time.Second)
	switch {
	case obstacle == "":
		return fmt.Errorf("%s still reaches a majority of the active site: run mirrormq standby switch there, which loses nothing", witness)
	case wait > 0:
		return fmt.Errorf("%s still reaches a majority of the active site, but %s: repair that site, or give --abandon-site in %v", witness, obstacle, wait)
	case !isAsked:
		return fmt.Errorf("%s still reaches a majority of the active site, but %s: repair that site, or give --abandon-site", witness, obstacle)
	}
	return nil
}

// fetchRest halts the active site, and waits for the entries that this standby lacks. Those that don't come in time
// stay on that site's disks, so only the end of ctx is an error.
func (s *Site) fetchRest(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < restTime; {
		ends := s.haltSite(ctx, haltTime)
		before := s.Log.Stats().WrittenBytes
		brief, cancel := context.WithTimeout(ctx, restSilence)
		err := base.Await(brief, s.cluster.NextProgress, func() bool { return s.storesAll(brief, ends) })
		cancel()
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		if s.Log.Stats().WrittenBytes == before {
			break
		}
	}
	s.Logger.Warn("the active site has not sent all its messages: run mirrormq salvage after the promotion")
	return nil
}

func (s *Site) storesAll(ctx context.Context, ends map[entry.GroupID]entry.Position) bool {
	for g, end := range ends {
		if !s.storesEntry(ctx, g, end) {
			return false
		}
	}
	return true
}

// haltSite halts the reachable active brokers, or ends their halt if d is 0. It returns the ends that they name.
func (s *Site) haltSite(ctx context.Context, d time.Duration) map[entry.GroupID]entry.Position {
	ends := make(map[entry.GroupID]entry.Position)
	for _, a := range s.askAll(ctx, s.Layout.Names(), question{Halt: &d}) {
		maps.DeleteFunc(a.Ends, func(g entry.GroupID, end entry.Position) bool { return end.Compare(ends[g]) < 0 }) // Two brokers may claim a group.
		maps.Copy(ends, a.Ends)
	}
	return ends
}

// dismissSite tells the reachable active brokers of this standby's promotion. The others learn of it when they ask.
func (s *Site) dismissSite(ctx context.Context, successor *memberlist.Members) {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // A stopping broker may never answer.
	defer cancel()
	s.askAll(ctx, s.Layout.Names(), question{Promoted: successor})
}

// askAll asks the named brokers at once. A broker that fails or can't be reached leaves its answer empty.
func (s *Site) askAll(ctx context.Context, names []string, q question) []answer {
	answers := make([]answer, len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		if s.cluster.Trusted(name) {
			asking.Go(func() { answers[i], _ = s.ask(ctx, name, q) })
		}
	}
	asking.Wait()
	return answers
}

// halt answers the question Halt. It also halts the replicas that don't lead, because they may be elected meanwhile.
func (s *Site) halt(ctx context.Context, d time.Duration) map[entry.GroupID]entry.Position {
	ctx, cancel := context.WithTimeout(ctx, readingTime)
	defer cancel()
	s.haltedUntil.Store(new(time.Now().Add(min(d, haltTime))))
	ends := make(map[entry.GroupID]entry.Position)
	for g := range entry.GroupID(s.Layout.Groups() + 1) {
		l, k := s.cluster.Replica(g)
		if l == nil {
			continue
		}
		end, err := raftgroup.Ask(ctx, l, func() (end entry.Position) {
			l.SuspendProposals(s.haltLeft())
			if l.Term() != 0 {
				end = k.Node().Status().Last
			}
			return end
		})
		if err == nil && end.Index > 0 {
			ends[g] = end
		}
	}
	return ends
}

// haltLeft returns how much longer this broker is halted. It is not positive without a halt.
func (s *Site) haltLeft() time.Duration {
	if until := s.haltedUntil.Load(); until != nil {
		return time.Until(*until)
	}
	return 0
}
