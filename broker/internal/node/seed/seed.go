package seed

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Topology is this broker's replica of the topology. metadata.Store documents the methods.
type Topology interface {
	View(func(*topology.State))
	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
}

// Seeder owns the changes to users and vhosts at a cluster's first start. Set all its fields.
type Seeder struct {
	Topology Topology
	Logger   *slog.Logger
}

// Config describes the user and the vhost that replace guest and "/".
type Config struct {
	User       *users.User // nil for none
	Permission users.Permission
	// KeepGuest keeps the user guest, because a definitions file that the broker imports at its start defines that
	// user. KeepRoot keeps the vhost "/". Seed also keeps that vhost if it is in use, or if Permission names it.
	KeepGuest, KeepRoot bool
}

// Seed creates the configured user and vhost, and reports whether it did.
//
// A later start must not undo an operator's changes. So Seed acts only while the only user is the unchanged guest.
// Afterwards guest no longer counts as unchanged: Seed has locked it or given it a new password hash, or the
// imported definitions have set it.
//
// Several brokers of a new cluster may call Seed at the same time, with the same Config.
// REQUIRES: the local topology is up to date.
func (sd *Seeder) Seed(ctx context.Context, s Config) (made bool, err error) {
	var untouched, hasVhost bool
	vhost := s.Permission.Vhost
	sd.Topology.View(func(t *topology.State) {
		all := t.Users().All()
		// topology.New returns the initial topology, whose guest has the default password hash.
		untouched = len(all) == 1 && all[0].SameHash(topology.New().Users().Named(users.Guest))
		if s.User == nil && s.KeepGuest && t.Definitions() != "" {
			untouched = false // An earlier start has imported definitions. They have set guest, whatever its hash is.
		}
		_, hasVhost = t.Vhost(vhost)
		s.KeepRoot = s.KeepRoot || vhost == "/" || rootIsUsed(t)
	})
	if !untouched {
		return false, nil
	}
	// Remove guest's default permission even if guest stays. It then has only the permissions that are configured.
	ops := topology.AppendDeletePermission(raftgroup.TakeOps(), users.Guest, "/")
	if !hasVhost {
		ops = topology.AppendPutVhost(ops, topology.Vhost{Name: vhost, Description: "Default virtual host"})
	}
	if s.User != nil {
		ops = topology.AppendPutPermission(topology.AppendPutUser(ops, *s.User), s.Permission)
	}
	if !s.KeepGuest && (s.User == nil || s.User.Name != users.Guest) {
		// Only lock guest, with a hash that matches no password. DropLockedGuest deletes it after the definitions,
		// which may refer to guest, or bring the administrator that takes over.
		ops = topology.AppendPutUser(ops, users.LockedGuest())
	}
	if !s.KeepRoot {
		ops = topology.AppendDeleteVhost(ops, "/")
	}
	if _, err := sd.Topology.Change(ctx, ops); err != nil {
		return false, fmt.Errorf("can't create the first user: %w", err)
	}
	if s.User != nil {
		sd.Logger.Info("made the first user", "user", s.User.Name, "vhost", vhost)
	}
	return true, nil
}

// rootIsUsed reports whether the vhost "/" has queues, exchanges or policies that a user created.
func rootIsUsed(t *topology.State) bool {
	return len(t.Queues("/")) > 0 || len(t.Exchanges("/")) > len(topology.New().Exchanges("/")) ||
		slices.ContainsFunc(t.Policies(), func(p policies.Policy) bool { return p.Vhost == "/" })
}

// DropLockedGuest deletes the user guest if it is locked. It logs a warning if there is no other user.
func (sd *Seeder) DropLockedGuest(ctx context.Context) (err error) {
	var locked bool
	var count int
	sd.Topology.View(func(t *topology.State) { locked, count = t.Users().GuestIsLocked(), t.Users().Len() })
	if count == 0 || (locked && count == 1) {
		sd.Logger.Warn("no user can log in: add users to the definitions, or run mirrormq rabbitmqctl add_user on this machine")
	}
	if locked {
		_, err = sd.Topology.Change(ctx, topology.AppendDeleteUser(raftgroup.TakeOps(), users.Guest))
	}
	return err
}

// MakeFirstUser replaces the user "guest" with an administrator. The broker calls it instead of Seed if the
// settings give no more than that administrator's name and password. It does nothing if another user exists or if
// the given name is empty. Several brokers of a cluster may call it at the same time. REQUIRES: the local topology
// is up to date.
func (sd *Seeder) MakeFirstUser(ctx context.Context, name, password string) (made bool, err error) {
	otherUsers := 0
	if name == "" {
		return false, nil
	}
	sd.Topology.View(func(s *topology.State) {
		otherUsers = s.Users().Len()
		if s.Users().Named(users.Guest) != nil {
			otherUsers--
		}
	})
	if otherUsers > 0 {
		return false, nil
	}
	results, err := sd.Topology.Change(ctx, topology.AppendPutFirstUser(raftgroup.TakeOps(), users.User{
		Name: name, PasswordHash: metadata.HashPassword(password), Tags: []string{users.Administrator},
	}))
	if err != nil {
		return false, fmt.Errorf("can't create the first administrator: %w", err)
	}
	made = results[0].Code == topology.OK
	if made {
		sd.Logger.Info("made the first administrator", "user", name)
	}
	return made, nil
}
