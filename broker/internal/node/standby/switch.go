package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// In a planned switch, the two sites exchange their roles while both are alive. The standbys become voters and
// serve the clients, and the active brokers become standbys.

// maxSwitchLag bounds a standby's lag at the beginning of a planned switch, because confirms have to wait for that
// standby to catch up once it is a voter.
const maxSwitchLag = 10 * time.Second

// CheckSwitch returns an error unless both sites are ready for a planned switch.
func (s *Site) CheckSwitch() error {
	for g := range entry.GroupID(s.Layout.Groups() + 1) {
		if s.cluster.LacksMajority(g) && len(s.Layout.Standbys()) > 0 {
			return fmt.Errorf("group %d has no majority: start its brokers, or run mirrormq promote --abandon-site at a standby", g)
		}
	}
	for _, p := range s.cluster.Peers() {
		if !p.Up {
			return fmt.Errorf("%s can't be reached: start it, or remove it", p.Name)
		}
	}
	for _, b := range s.Describe().Standbys {
		switch {
		case !b.Running:
			return fmt.Errorf("the standby %s can't be reached: start it, or remove it", b.Name)
		case b.Alarm != apitypes.NoAlarm:
			return fmt.Errorf("the standby %s would block all publishers: %s", b.Name, b.Alarm)
		case b.CatchingUp || b.Lags(maxSwitchLag):
			return fmt.Errorf("the standby %s has not caught up: try again when its lag is below %v", b.Name, maxSwitchLag)
		}
	}
	return nil
}

// joinActiveSite makes this standby an active broker. A voter must apply all committed entries. So the standby
// first erases the cut from its record, and lets its groups apply without a limit. Only then does it change its
// state in the member list to "joining", after which it becomes a voter like any joining broker.
func (s *Site) joinActiveSite(ctx context.Context) error {
	if err := s.conclude(func(Record) (Record, error) { return Record{}, nil }); err != nil {
		return err
	}
	s.isLimited.Store(false)
	s.Logger.Info("the sites are switching: this standby becomes an active broker")
	for s.Layout.StandsBy() {
		brief, cancel := context.WithTimeout(ctx, answerTime)
		_ = s.metadata.ChangeMembers(brief, func(m *memberlist.Members) (*memberlist.Members, error) { // The loop retries.
			return placement.WithStandbyJoining(m, s.Layout.Self()), nil
		})
		cancel()
		if err := base.Sleep(ctx, raftgroup.TickInterval); err != nil {
			return err
		}
	}
	return nil
}
