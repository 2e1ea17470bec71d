package users

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"hash"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// Hashing is a password hashing algorithm.
type Hashing string

// MirrorMQ hashes passwords with SHA256. The other algorithms are for imported users.
const (
	SHA256 Hashing = ""
	SHA512 Hashing = "sha512"
	MD5    Hashing = "md5"
)

// new returns a hash for the algorithm, or nil if the algorithm is unknown.
func (h Hashing) new() hash.Hash {
	switch h {
	case SHA256:
		return sha256.New()
	case SHA512:
		return sha512.New()
	case MD5:
		return md5.New()
	}
	return nil
}

// isHash reports whether b is empty or has a valid length for a salted hash. An empty hash means that the user has
// no password. The upper bound only limits the size of the salt.
func (h Hashing) isHash(b []byte) bool {
	function := h.new()
	return function != nil && (len(b) == 0 || (len(b) >= function.Size() && len(b) <= 2*objects.MaxName))
}

// HashPassword hashes a password for User.PasswordHash. The salt should be random. RabbitMQ uses a
// salt of 4 bytes; 16 bytes are better.
func HashPassword(salt []byte, password string) []byte { return SHA256.hash(salt, password) }

// hash returns the salt, followed by the hash of salt and password.
func (h Hashing) hash(salt []byte, password string) []byte {
	sum := h.new()
	sum.Write(salt)
	sum.Write([]byte(password))
	return sum.Sum(slices.Clone(salt))
}

// VerifyPassword reports whether the named user has this password. An empty password never matches, as in RabbitMQ.
// VerifyPassword computes one hash (under a microsecond), even if there is no such user, so that its duration
// doesn't reveal which users exist.
func (s *State) VerifyPassword(name, password string) bool {
	var (
		stored []byte
		how    Hashing
	)
	if u := s.users[name]; u != nil {
		stored, how = u.PasswordHash, u.Hashing
	}
	// A stored hash begins with its salt. Without a stored hash, any salt will do, because the comparison fails.
	salt := []byte(guestSalt)
	if size := how.new().Size(); len(stored) >= size {
		salt = stored[:len(stored)-size]
	}
	return subtle.ConstantTimeCompare(how.hash(salt, password), stored) == 1 && password != ""
}

// SameHash reports whether two users have the same password hash.
func (u *User) SameHash(other *User) bool {
	return u.Hashing == other.Hashing && bytes.Equal(u.PasswordHash, other.PasswordHash)
}
