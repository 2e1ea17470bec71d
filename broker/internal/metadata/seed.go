package metadata

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// SeedConfig replaces the user and the vhost with which every cluster begins.
type SeedConfig struct {
	User       *topology.User // nil for none
	Permission topology.Permission
	// KeepGuest keeps the user guest, and KeepRoot keeps the vhost "/".
	KeepGuest, KeepRoot bool
}

// Seed applies a seed, if the only user is the unchanged guest. The seed changes at least the salt of
// guest's password, so no later start applies another seed. Several brokers of a new cluster may
// call Seed at the same time, with the same seed.
// REQUIRES: the local topology is up to date.
func (m *Store) Seed(ctx context.Context, s SeedConfig) (made bool, err error) {
	var untouched, hasVhost bool
	vhost := s.Permission.Vhost
	m.View(func(t *topology.State) {
		users := t.Users()
		untouched = len(users) == 1 && users[0].SameHash(topology.New().User(topology.Guest))
		_, hasVhost = t.Vhost(vhost)
		s.KeepRoot = s.KeepRoot || vhost == "/" || len(t.Queues("/")) > 0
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
		// The last administrator can't be deleted. In that case guest stays, with a password that is
		// not known anywhere.
		ops = topology.AppendPutUser(ops, topology.User{Name: topology.Guest, PasswordHash: HashPassword(rand.Text()), Tags: []string{topology.Administrator}})
		ops = topology.AppendDeleteUser(ops, topology.Guest)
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

// DropGuest deletes guest, unless it is the last administrator.
func (m *Store) DropGuest(ctx context.Context) error {
	_, err := m.Change(ctx, topology.AppendDeleteUser(raftgroup.TakeOps(), topology.Guest))
	return err
}

// AdmitRemoteGuest lets guest log in at this broker from any address, and logs a warning.
func (m *Store) AdmitRemoteGuest() {
	m.remoteGuest.Store(true)
	var exists, known bool
	m.View(func(t *topology.State) { exists, known = t.User(topology.Guest) != nil, t.GuestHasDefaultPassword() })
	switch {
	case known:
		m.Logger.Warn("guest can log in from other hosts, with the well-known password: create another administrator, and delete guest")
	case exists:
		m.Logger.Warn("guest can log in from other hosts")
	default:
		m.Logger.Warn("guest can log in from other hosts if that user is created")
	}
}
