package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/base"
)

// This file closes the old broker to clients, and opens it again. The lock-out is the limit
// max-connections 0 on all users, or on the selected vhosts. Open connections stay. So the bridges
// connect first, and the last drain follows the lock-out.

// limitsNote holds the limits from before the lock-out, by the name of the user or the vhost.
const limitsNote = "limits"

// locksOut reports whether the step finish closes the old broker to clients. A migration of definitions
// alone does not, because the messages are still there.
func (r *record) locksOut() bool { return !r.Back && r.bridgesMessages() }

func (r *record) isLockingOut() bool { return r.mode().last && r.locksOut() }

func (s *session) limitKind() string {
	if len(s.source.Vhosts) > 0 {
		return "vhost"
	}
	return "user"
}

func (s *session) formerLimits() map[string]int64 {
	former := make(map[string]int64)
	_ = json.Unmarshal([]byte(s.note(limitsNote)), &former) // The note is empty before the lock-out.
	return former
}

// lockOut refuses all new connections, including the migration's own. If the old broker does not allow
// that, the finish goes on with a remark.
func (d *driver) lockOut(ctx context.Context, r *record) error {
	err := d.setLimitsToZero(ctx)
	var reason string
	switch {
	case err == nil:
		return nil
	case errors.Is(err, oldbroker.ErrUnavailable):
		reason = "the migration can't set limits there"
	case r.Forced && ctx.Err() == nil:
		reason = err.Error()
	default:
		return fmt.Errorf("locking the clients out of the old broker: %w", err)
	}
	return d.remark(ctx, "clients can still connect to the old broker: "+reason)
}

func (s *session) setLimitsToZero(ctx context.Context) error {
	limits, err := s.old.ConnectionLimits(ctx, s.limitKind())
	names := s.source.Vhosts
	if err == nil && len(names) == 0 {
		names, err = s.old.Users(ctx)
	}
	if err != nil {
		return err
	}
	former := s.formerLimits()
	for _, name := range names {
		if most, limited := limits[name]; !limited {
			former[name] = oldbroker.NoLimit
		} else if most > 0 { // A 0 comes from an earlier attempt, or else it must outlast a cancel.
			former[name] = most
		}
	}
	if err := s.saveNote(ctx, limitsNote, encode(former)); err != nil {
		return err
	}
	for _, name := range names {
		if err := s.old.SetConnectionLimit(ctx, s.limitKind(), name, 0); err != nil {
			return err
		}
	}
	return nil
}

// unlock gives the selected users or vhosts their former limits, as far as they are still locked.
func (s *session) unlock(ctx context.Context, selected func(name string) bool) error {
	former := s.formerLimits()
	if len(former) == 0 {
		return nil
	}
	limits, err := s.old.ConnectionLimits(ctx, s.limitKind())
	for name, before := range base.InKeyOrder(former) {
		if most, limited := limits[name]; err == nil && limited && most == 0 && selected(name) {
			err = s.old.SetConnectionLimit(ctx, s.limitKind(), name, before)
		}
	}
	if err != nil {
		return fmt.Errorf("lifting the limit max-connections 0 of the old broker's %ss: %w", s.limitKind(), err)
	}
	return nil
}

// isNeededByBridges reports whether the bridges can't connect while a user or a vhost is locked.
func (s *session) isNeededByBridges(name string) bool {
	return len(s.source.Vhosts) > 0 || slices.ContainsFunc(s.source.URIs, func(uri string) bool {
		remote, err := pumps.ParseRemote(uri)
		if err != nil {
			return false
		}
		user, _ := remote.Login()
		return user == name
	})
}
