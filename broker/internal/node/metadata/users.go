package metadata

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// saltSize is the size of a password's salt in bytes. It matches RabbitMQ's, so that hashes can be
// exported to RabbitMQ.
const saltSize = 4

// HashPassword hashes a password with a new random salt.
func HashPassword(password string) []byte {
	salt := make([]byte, saltSize)
	_, _ = rand.Read(salt) // Never fails (crypto/rand since Go 1.24).
	return topology.HashPassword(salt, password)
}

// MakeFirstUser replaces the user "guest" with an administrator. It does nothing if another user
// exists or if the given name is empty.
// Several brokers of a cluster may call it at the same time.
// REQUIRES: the local topology is up to date.
func (m *Store) MakeFirstUser(ctx context.Context, name, password string) (made bool, err error) {
	users := 0
	if name == "" {
		return false, nil
	}
	m.View(func(s *topology.State) {
		users = len(s.Users())
		if s.User(topology.Guest) != nil {
			users--
		}
	})
	if users > 0 {
		return false, nil
	}
	results, err := m.Change(ctx, topology.AppendPutFirstUser(raftgroup.TakeOps(), topology.User{
		Name: name, PasswordHash: HashPassword(password), Tags: []string{topology.Administrator},
	}))
	if err != nil {
		return false, fmt.Errorf("can't create the first administrator: %w", err)
	}
	made = results[0].Code == topology.OK
	if made {
		m.Logger.Info("made the first administrator", "user", name)
	}
	return made, nil
}
