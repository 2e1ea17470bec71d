package users

import (
	"bytes"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Guest is the user with which every cluster begins. By default it can log in from loopback
// only, whatever its password.
const Guest = "guest"

const (
	// guestPassword is the well-known default password of the user "guest".
	guestPassword = "guest"
	// guestSalt is constant, so that every cluster begins with the same state. A random salt would
	// protect nothing, because the password is public.
	guestSalt = "mirrormq"
)

// RabbitMQ can check a hash only if its salt has 4 bytes, and guestSalt is longer. So the API and definitions show the
// hash with which guest begins as another one of the same password.
var (
	storedGuestHash   = HashPassword([]byte(guestSalt), guestPassword)
	exportedGuestHash = HashPassword([]byte(guestSalt[:4]), guestPassword)
)

// ExportedHash returns a stored password hash as the API shows it.
func ExportedHash(stored []byte) []byte {
	if bytes.Equal(stored, storedGuestHash) {
		return exportedGuestHash
	}
	return stored
}

// StoredHash is the reverse of ExportedHash, so that writing a user back changes nothing.
func StoredHash(exported []byte) []byte {
	if bytes.Equal(exported, exportedGuestHash) {
		return storedGuestHash
	}
	return exported
}

// AddGuest adds the user guest as an administrator, with the well-known password and full permissions in a vhost.
func (s *State) AddGuest(vhost string) {
	base.Put(&s.users, Guest, &user{
		User:        User{Name: Guest, PasswordHash: storedGuestHash, Tags: []string{Administrator}},
		permissions: map[string]*permission{vhost: everything(Guest, vhost)},
	})
}

// HasOtherThanGuest reports whether any user other than guest exists.
func (s *State) HasOtherThanGuest() bool {
	for name := range s.users {
		if name != Guest {
			return true
		}
	}
	return false
}

// GuestHasDefaultPassword reports whether the user guest exists and has the well-known password.
func (s *State) GuestHasDefaultPassword() bool { return s.VerifyPassword(Guest, guestPassword) }

// LockedGuest returns the user "guest" with a hash that matches no password. State.Delete keeps the last
// administrator. So if guest should be removed while there is no other administrator, it is first locked in this way.
func LockedGuest() User {
	return User{Name: Guest, PasswordHash: make([]byte, SHA256.new().Size()), Tags: []string{Administrator}}
}

// GuestIsLocked reports whether the user guest exists and has the hash of LockedGuest.
func (s *State) GuestIsLocked() bool {
	locked := LockedGuest()
	return s.users[Guest] != nil && s.users[Guest].SameHash(&locked)
}

// DeleteLockedGuest deletes guest even if it is the last administrator. That locks nobody out, because nobody can
// log in as this user. REQUIRES: GuestIsLocked.
func (s *State) DeleteLockedGuest() { delete(s.users, Guest) }
