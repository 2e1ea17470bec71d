package metadata

import (
	"context"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// SeedConfig replaces the user and the vhost with which every cluster begins.
type SeedConfig struct {
	User       *topology.User // nil for none
	Permission topology.Permission
	// KeepGuest keeps the user guest, and KeepRoot keeps the vhost "/".
	KeepGuest, KeepRoot bool
}

// Seed applies a seed, if the only user is the unchanged guest. The seed either changes guest (at
// least the salt of its password), or lets the imported definitions set guest. In both cases guest no
// longer counts as unchanged, so no later start applies another seed.
// Several brokers of a new cluster may call Seed at the same time, with the same seed.
// REQUIRES: the local topology is up to date.
func (m *Store) Seed(ctx context.Context, s SeedConfig) (made bool, err error) {
	var untouched, hasVhost bool
	vhost := s.Permission.Vhost
	m.View(func(t *topology.State) {
		users := t.Users()
		untouched = len(users) == 1 && users[0].SameHash(topology.New().User(topology.Guest))
		if s.User == nil && s.KeepGuest && t.Definitions() != "" {
			untouched = false // The definitions have given guest the same password again.
		}
		_, hasVhost = t.Vhost(vhost)
		s.KeepRoot = s.KeepRoot || vhost == "/" || rootIsUsed(t)
	})
	if !untouched {
		return false, nil
	}
	ops := topology.AppendDeletePermission(raftgroup.TakeOps(), topology.Guest, "/")
	if !hasVhost {
		ops = topology.AppendPutVhost(ops, topology.Vhost{Name: vhost, Description: "Default virtual host"})
	}
	if s.User != nil {
		ops = topology.AppendPutPermission(topology.AppendPutUser(ops, *s.User), s.Permission)
	}
	if !s.KeepGuest && (s.User == nil || s.User.Name != topology.Guest) {
		ops = topology.AppendDeleteUser(topology.AppendPutUser(ops, topology.LockedGuest()), topology.Guest)
	}
	if !s.KeepRoot {
		ops = topology.AppendDeleteVhost(ops, "/")
	}
	if _, err := m.Change(ctx, ops); err != nil {
		return false, fmt.Errorf("can't create the first user: %w", err)
	}
	if s.User != nil {
		m.Logger.Info("made the first user", "user", s.User.Name, "vhost", vhost)
	}
	return true, nil
}

// rootIsUsed reports whether the vhost "/" has queues, exchanges or policies that a user created.
func rootIsUsed(t *topology.State) bool {
	return len(t.Queues("/")) > 0 || len(t.Exchanges("/")) > len(topology.New().Exchanges("/")) ||
		slices.ContainsFunc(t.Policies(), func(p topology.Policy) bool { return p.Vhost == "/" })
}

// DropLockedGuest deletes the user guest if Seed locked it but could not delete it, and there is
// another administrator now.
// It logs a warning if the locked guest is the only user.
func (m *Store) DropLockedGuest(ctx context.Context) (err error) {
	var locked, alone bool
	m.View(func(t *topology.State) { locked, alone = t.GuestIsLocked(), len(t.Users()) == 1 })
	if locked && alone {
		m.Logger.Warn("no user can log in: add users to the definitions, or run mirrormq rabbitmqctl add_user on this machine")
	} else if locked {
		_, err = m.Change(ctx, topology.AppendDeleteUser(raftgroup.TakeOps(), topology.Guest))
	}
	return err
}
