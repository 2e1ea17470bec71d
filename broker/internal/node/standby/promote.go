package standby

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// NewRole is the error with which a broker ends to start again in another role.
type NewRole string

func (why NewRole) Error() string { return string(why) }

// Unwrap returns cluster.ErrDataLost, because the program restarts a broker that ends with that error. No data is lost.
func (NewRole) Unwrap() error { return cluster.ErrDataLost }

// Superseded is the error of a broker whose site a promoted standby has replaced.
type Superseded struct{ *entry.Takeover }

func (e Superseded) Error() string {
	if len(e.Cut.Positions) == 0 { // This broker's cluster is newer than the promotion.
		return fmt.Sprintf("the standby %s was promoted at %s in place of a cluster at this broker's address, so this broker serves no more: any messages that it has confirmed are only here",
			e.Broker, e.At.Format(time.RFC3339))
	}
	return fmt.Sprintf("the standby %s was promoted at %s, so this site serves no more: messages that it has confirmed since %s may be only here",
		e.Broker, e.At.Format(time.RFC3339), e.Cut.At.Format(time.RFC3339))
}

// Unwrap returns the error of any broker whose cluster has gone on without it.
func (Superseded) Unwrap() error { return placement.ErrLost }

// maxArrears is how far a standby's cut may lag behind another standby's cut. Beyond it, the promotion is refused.
const maxArrears = 5 * time.Second

var errPromoting = errors.New("its own promotion has begun")

// Promote makes this standby a cluster of its own. It only stores the new member list in the record, and ends the
// broker with NewRole. The next start rewrites the data. A dry run only checks.
func (s *Site) Promote(ctx context.Context, request apitypes.PromoteRequest) (*entry.Takeover, error) {
	if err := s.checkPromotion(request); err != nil {
		return nil, err
	}
	if request.DryRun {
		return s.newTakeover(ctx, *s.record.Load())
	}
	if err := s.excludeRivals(ctx, request.Force); err != nil {
		return nil, err
	}
	members, err := s.recordPromotion(ctx, request.AbandonSite)
	if err != nil {
		s.isPromoting.Store(false)
		if request.AbandonSite {
			s.haltSite(s.Life.Context(), 0)
		}
		return nil, err
	}
	if request.AbandonSite {
		s.dismissSite(s.Life.Context(), members)
	}
	s.Life.Fail(NewRole("this standby was promoted"))
	return members.Takeover, nil
}

// newTakeover describes a promotion with the record's cut.
func (s *Site) newTakeover(ctx context.Context, r Record) (*entry.Takeover, error) {
	// checkPromotion has seen a cut. If it is gone now, this broker has stopped being a standby.
	if r.Cut == nil {
		return nil, errOver
	}
	former := s.Layout.Members()
	var name string
	s.metadata.View(func(t *topology.State) { name = t.ClusterName() })
	return &entry.Takeover{
		Broker: s.Layout.Self(), At: s.Clock.Date().UTC(), From: former.Cluster, FromName: name, Cut: *r.Cut,
		Groups: s.describeGroups(ctx, r.Cut, len(former.Groups)), Earlier: former.Takeover,
	}, nil
}

// recordPromotion stores the new cluster's member list in the record, and returns that list.
func (s *Site) recordPromotion(ctx context.Context, fetchesRest bool) (members *memberlist.Members, err error) {
	if fetchesRest {
		if err := s.fetchRest(ctx); err != nil {
			return nil, err
		}
	}
	err = s.conclude(func(r Record) (Record, error) {
		takeover, err := s.newTakeover(ctx, r)
		if err != nil {
			return r, err
		}
		// The new list marks all other brokers as lost. With "", this broker keeps its address.
		if members, err = s.Layout.Survivor(""); err != nil {
			return r, err
		}
		// The new cluster begins with its links stopped, because the former site may be alive and still run them.
		members.Takeover, members.LinksStopped = takeover, true
		r.Promoted = members
		return r, nil
	})
	return members, err
}

// excludeRivals keeps two operators from promoting two standbys at once. Each standby marks itself before it asks
// the others, so at least one of two rivals sees the other's mark, however long either is paused. The mark is
// isPromoting, and a marked standby refuses when a rival asks for its consent (the question Yield). A forced
// promotion skips the standbys that it can't reach.
func (s *Site) excludeRivals(ctx context.Context, isForced bool) error {
	if !s.isPromoting.CompareAndSwap(false, true) {
		return errOver
	}
	for _, name := range s.Layout.Standbys() {
		// Trusted reports whether a broker is reachable and takes part in the cluster.
		if name == s.Layout.Self() || (isForced && !s.cluster.Trusted(name)) {
			continue
		}
		if _, err := s.ask(ctx, name, question{Yield: true}); err != nil {
			s.isPromoting.Store(false)
			return fmt.Errorf("the standby %s has not agreed: %w", name, err)
		}
	}
	return nil
}

// checkPromotion returns the reason why this broker must not be promoted now, or nil.
func (s *Site) checkPromotion(request apitypes.PromoteRequest) error {
	// A standby's CompleteUpTo is the time of its cut, or zero if it has none.
	own := s.describe(s.Layout.Self())
	switch {
	case !s.Layout.StandsBy() && s.Layout.Members().IsSwitching():
		return fmt.Errorf("%s has a vote, because a switch is under way: if the other site is lost for good, use mirrormq recover", own.Name)
	case !s.Layout.StandsBy():
		return fmt.Errorf("%s is no standby", own.Name)
	case own.CompleteUpTo.IsZero():
		return fmt.Errorf("%s has not been complete yet, so it has nothing to promote: if the other site is lost for good, use mirrormq recover", own.Name)
	case !s.hasListened.Load():
		return fmt.Errorf("%s has only just started, and still looks for the active site: try again in %v", own.Name, listeningTime)
	}
	for _, b := range s.Describe().Standbys {
		ahead := b.CompleteUpTo.Sub(own.CompleteUpTo)
		siteRefusal := s.checkAbandonment(b.Name, request.AbandonSite)
		switch {
		case !b.Running && !request.Force:
			return fmt.Errorf("the standby %s can't be reached, and may have more, or be promoted already: start it, or make sure that it is down and give --force", b.Name)
		case !b.Running:
			// A forced promotion ignores an unreachable standby.
		case b.ReachesActive && siteRefusal != nil:
			return siteRefusal
		case ahead > maxArrears:
			return fmt.Errorf("%s has %v more than %s: promote that standby instead", b.Name, ahead.Round(time.Second), own.Name)
		}
	}
	return nil
}

// conclude stores the record with which this broker stops being a standby. That happens by its own promotion, by a
// planned switch, or by joining another promoted standby. Only the first call succeeds.
func (s *Site) conclude(change func(Record) (Record, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.isOver {
		return errOver
	}
	r, err := change(*s.record.Load())
	if err != nil {
		return err
	}
	s.mu.isOver = true
	return s.store(r)
}

// OnTakeover stops this broker, because another broker was promoted. The argument is the new cluster's member list.
// A broker of the former active site stops for good. A standby restarts, and joins the new cluster. OnTakeover
// implements membership.Config.OnTakeover.
func (s *Site) OnTakeover(successor *memberlist.Members) {
	// Find the takeover that has ended this broker's cluster. If it is not the latest takeover, yet another site
	// has become active since, and even a standby stops for good.
	takeover := successor.Takeover.Of(s.Layout.Members().Cluster)
	if !s.Layout.StandsBy() || takeover != successor.Takeover {
		s.Life.Fail(Superseded{takeover})
		s.mu.Lock()
		defer s.mu.Unlock()
		_ = s.store(Record{Takeover: takeover}) // If this write fails, the next start asks the other brokers again.
		return
	}
	// For the restart, record this broker's own address, and the addresses at which it can join the new cluster.
	rejoin := &Rejoin{Backbone: s.cluster.Address(s.Layout.Self())}
	for i := range successor.Brokers {
		if b := &successor.Brokers[i]; b.Serves() {
			rejoin.At = append(rejoin.At, b.Backbone)
		}
	}
	// As above, an error can be ignored: the broker ends anyway, and its next start asks the other brokers again.
	_ = s.conclude(func(Record) (Record, error) { return Record{Takeover: takeover, Rejoin: rejoin}, nil })
	s.Life.Fail(NewRole("the standby " + takeover.Broker + " was promoted, and this broker joins it"))
}
