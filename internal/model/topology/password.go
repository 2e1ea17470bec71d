package topology

import (
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"hash"
	"slices"
)

const (
	// guestPassword is the well-known default password of the user "guest".
	guestPassword = "guest"
	// guestSalt is constant, so that every cluster begins with the same state. A random salt would
	// protect nothing, because the password is public.
	guestSalt = "mirrormq"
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

// IsHash reports whether b is empty or has a valid length for a salted hash.
func (h Hashing) IsHash(b []byte) bool {
	function := h.new()
	return function != nil && (len(b) == 0 || (len(b) >= function.Size() && len(b) <= 2*maxName))
}

// HashPassword hashes a password for User.PasswordHash. The salt should be random. RabbitMQ uses a
// salt of 4 bytes; 16 bytes are better.
func HashPassword(salt []byte, password string) []byte { return SHA256.hash(salt, password) }

func (h Hashing) hash(salt []byte, password string) []byte {
	sum := h.new()
	sum.Write(salt)
	sum.Write([]byte(password))
	return sum.Sum(slices.Clone(salt))
}

// VerifyPassword reports whether the named user has this password. An empty password never matches,
// as in RabbitMQ. VerifyPassword computes one hash (under a microsecond), even if there is no such
// user.
func (s *State) VerifyPassword(name, password string) bool {
	var (
		is  []byte
		how Hashing
	)
	if u := s.users[name]; u != nil {
		is, how = u.PasswordHash, u.Hashing
	}
	salt := []byte(guestSalt)
	if size := how.new().Size(); len(is) >= size {
		salt = is[:len(is)-size]
	}
	return subtle.ConstantTimeCompare(how.hash(salt, password), is) == 1 && password != ""
}

// GuestHasDefaultPassword reports whether the user guest exists and has the well-known password.
func (s *State) GuestHasDefaultPassword() bool { return s.VerifyPassword(Guest, guestPassword) }

// LockedGuest returns the user "guest" with a hash that matches no password. It takes the place of a
// removed "guest" while there is no other administrator, because the last one can't be deleted.
func LockedGuest() User {
	return User{Name: Guest, PasswordHash: make([]byte, SHA256.new().Size()), Tags: []string{Administrator}}
}

// GuestIsLocked reports whether the user guest exists and has the hash of LockedGuest.
func (s *State) GuestIsLocked() bool {
	locked := LockedGuest()
	return s.users[Guest] != nil && s.users[Guest].SameHash(&locked)
}
