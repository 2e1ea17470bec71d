package metadata

import (
	"crypto/rand"

	"github.com/mirrormq/mirrormq/internal/model/users"
)

// saltSize is the size of a password's salt in bytes. It matches RabbitMQ's, so that hashes can be
// exported to RabbitMQ.
const saltSize = 4

// HashPassword hashes a password with a new random salt.
func HashPassword(password string) []byte {
	salt := make([]byte, saltSize)
	_, _ = rand.Read(salt) // Never fails (crypto/rand since Go 1.24).
	return users.HashPassword(salt, password)
}
