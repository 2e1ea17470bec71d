// Package users holds a cluster's users, with their passwords and permissions. It is part of the topology's state:
// package topology carries its changes in the log, and no other package may change a State.
package users

import (
	"errors"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// ErrInvalid is returned for a name or a password hash of an invalid length.
var ErrInvalid = errors.New("users: invalid name or password hash")

// ErrLastAdministrator is returned for a change after which no user could manage users.
var ErrLastAdministrator = errors.New("users: the last administrator must stay")

// State owns a cluster's users with their permissions, and the key that signs the cookies of their web sessions. The
// zero value has no users.
type State struct {
	users      map[string]*user
	sessionKey string
}

// user is a User together with its permissions.
type user struct {
	User
	permissions  map[string]*permission // by vhost
	topics       map[topicKey]*topicPermission
	sessionEpoch uint64 // a change of this number signs the user out of the web page
}

// Named returns the named user, or nil.
func (s *State) Named(name string) *User {
	if u := s.users[name]; u != nil {
		return &u.User
	}
	return nil
}

// All lists all users, sorted by name.
func (s *State) All() []*User {
	var list []*User
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		list = append(list, &s.users[name].User)
	}
	return list
}

// Len returns the number of users.
func (s *State) Len() int { return len(s.users) }

// Put creates a user, or changes a user's password hash and tags. A new or changed user gets the given session
// epoch, a number whose change ends the user's earlier web sessions. The errors are ErrInvalid and
// ErrLastAdministrator.
func (s *State) Put(next User, sessionEpoch uint64) error {
	if !objects.ValidName(next.Name) || !next.Hashing.isHash(next.PasswordHash) {
		return ErrInvalid
	}
	if !next.Manages() && s.lastAdministrator(next.Name) {
		return ErrLastAdministrator
	}
	// Readers may still hold a pointer to the old user record, so replace the record instead of modifying it.
	u := &user{User: next, permissions: make(map[string]*permission), sessionEpoch: sessionEpoch}
	if old := s.users[next.Name]; old != nil {
		u.permissions, u.topics = old.permissions, old.topics
		if u.SameHash(&old.User) && slices.Equal(u.Tags, old.Tags) {
			u.sessionEpoch = old.sessionEpoch
		}
	}
	base.Put(&s.users, next.Name, u)
	return nil
}

// Delete deletes a user with all its permissions. The only error is ErrLastAdministrator.
func (s *State) Delete(name string) error {
	if s.lastAdministrator(name) {
		return ErrLastAdministrator
	}
	delete(s.users, name)
	return nil
}

// lastAdministrator reports whether name is the only user that can manage users. O(users).
func (s *State) lastAdministrator(name string) bool {
	if u := s.users[name]; u == nil || !u.Manages() {
		return false
	}
	for _, other := range s.users {
		if other.Name != name && other.Manages() {
			return false
		}
	}
	return true
}

// DeleteVhost removes all permissions and topic permissions in a vhost.
func (s *State) DeleteVhost(vhost string) {
	for _, u := range s.users {
		delete(u.permissions, vhost)
		maps.DeleteFunc(u.topics, func(k topicKey, _ *topicPermission) bool { return k.vhost == vhost })
	}
}
