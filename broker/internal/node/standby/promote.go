package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// NewRole is the error with which a broker ends to start again in another role.
type NewRole string

func (why NewRole) Error() string { return string(why) }

// Unwrap returns the error after which a broker's owner starts it again.
func (NewRole) Unwrap() error { return cluster.ErrDataLost }

// Superseded is the error of a broker whose site a promoted standby has replaced.
type Superseded struct{ *entry.Takeover }

func (e Superseded) Error() string {
	return fmt.Sprintf("the standby %s was promoted at %s, so this site serves no more: messages that it has confirmed since %s may be only here",
		e.Broker, e.At.Format(time.RFC3339), e.Cut.At.Format(time.RFC3339))
}

// Unwrap returns the error of any broker whose cluster has gone on without it.
func (Superseded) Unwrap() error { return placement.ErrLost }

// maxArrears is how much older than another standby's cut the promoted one may be.
const maxArrears = 5 * time.Second

var errPromoting = errors.New("its own promotion has begun")

// Promote makes this standby a cluster of its own. The broker then ends with NewRole. A dry run only checks.
func (s *Site) Promote(ctx context.Context, request apitypes.PromoteRequest) (*entry.Takeover, error) {
	if err := s.checkPromotion(request.Force); err != nil {
		return nil, err
	}
	members, err := s.Layout.Survivor("")
	cut := s.record.Load().Cut
	if err != nil || cut == nil {
		return nil, cmp.Or(err, errOver)
	}
	former := s.Layout.Members()
	takeover := &entry.Takeover{Broker: s.Layout.Self(), At: s.Clock().UTC(), From: former.Cluster, Cut: *cut, Earlier: former.Takeover}
	if request.DryRun {
		return takeover, nil
	}
	if err := s.excludeRivals(ctx, request.Force); err != nil {
		return nil, err
	}
	members.Takeover, members.LinksStopped = takeover, true
	err = s.conclude(func(r Record) Record {
		takeover.Cut = *r.Cut
		r.Promoted = members
		return r
	})
	if err == nil {
		s.Life.Fail(NewRole("this standby was promoted"))
	}
	return takeover, err
}

// excludeRivals keeps two operators from promoting two standbys at once. Each standby marks itself before it asks the
// others, so at least one of two rivals sees the other's mark, however long either is paused.
func (s *Site) excludeRivals(ctx context.Context, isForced bool) error {
	if !s.isPromoting.CompareAndSwap(false, true) {
		return errOver
	}
	for _, name := range s.Layout.Standbys() {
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

func (s *Site) checkPromotion(isForced bool) error {
	own := s.describe(s.Layout.Self())
	switch {
	case !s.Layout.StandsBy() && s.Layout.Members().IsSwitching():
		return fmt.Errorf("%s has a vote, because a switch is under way: if the other site is lost for good, use mirrormq recover", own.Name)
	case !s.Layout.StandsBy():
		return fmt.Errorf("%s is no standby", own.Name)
	case own.CompleteUpTo.IsZero():
		return fmt.Errorf("%s has not been complete yet, so it has nothing to promote", own.Name)
	case !s.hasListened.Load():
		return fmt.Errorf("%s has only just started, and still looks for the active site: try again in %v", own.Name, listeningTime)
	}
	for _, b := range s.Describe().Standbys {
		ahead := b.CompleteUpTo.Sub(own.CompleteUpTo)
		switch {
		case !b.Running && !isForced:
			return fmt.Errorf("the standby %s can't be reached, and may have more, or be promoted already: start it, or make sure that it is down and give --force", b.Name)
		case !b.Running:
		case b.ReachesActive:
			return fmt.Errorf("%s still reaches a majority of the active site: run mirrormq standby switch there, which loses nothing", b.Name)
		case ahead > maxArrears:
			return fmt.Errorf("%s has %v more than %s: promote that standby instead", b.Name, ahead.Round(time.Second), own.Name)
		}
	}
	return nil
}

// conclude stores a standby's last record. Only one of a promotion, a switch and a rejoin can succeed.
func (s *Site) conclude(change func(Record) Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.isOver {
		return errOver
	}
	s.mu.isOver = true
	return s.store(change(*s.record.Load()))
}

// OnTakeover implements membership.Config.OnTakeover.
func (s *Site) OnTakeover(successor *memberlist.Members) {
	takeover := successor.Takeover.Of(s.Layout.Members().Cluster)
	if !s.Layout.StandsBy() || takeover != successor.Takeover { // After a later promotion, another site is the active one.
		s.Life.Fail(Superseded{takeover})
		s.mu.Lock()
		defer s.mu.Unlock()
		_ = s.store(Record{Takeover: takeover}) // Without the record, the next start asks again.
		return
	}
	rejoin := &Rejoin{Backbone: s.cluster.Address(s.Layout.Self())}
	for i := range successor.Brokers {
		if b := &successor.Brokers[i]; b.Serves() {
			rejoin.At = append(rejoin.At, b.Backbone)
		}
	}
	_ = s.conclude(func(Record) Record { return Record{Takeover: takeover, Rejoin: rejoin} }) // The same holds here.
	s.Life.Fail(NewRole("the standby " + takeover.Broker + " was promoted, and this broker joins it"))
}
