package topology

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file has the ops on users and permissions. Each change raises State.access, which invalidates the cached
// checks of permissions.

type putUser struct{ user users.User }

func (o putUser) apply(s *State, _ *Effects) OpResult {
	// A user's logins to the web page are valid only while a number, the session epoch, stays the same. A new or
	// changed user gets this entry's index as that number, and is thereby signed out.
	var sessionEpoch uint64
	if s.formatLevel >= SessionEpochLevel {
		sessionEpoch = s.applied
	}
	switch err := s.users.Put(o.user, sessionEpoch); {
	case errors.Is(err, users.ErrLastAdministrator):
		return OpResult{Code: Refused, Name: o.user.Name}
	case err != nil:
		return OpResult{Code: Invalid, Name: o.user.Name}
	}
	s.access++
	return OpResult{}
}

type putFirstUser struct{ user users.User }

func (o putFirstUser) apply(s *State, fx *Effects) OpResult {
	if s.users.HasOtherThanGuest() {
		return OpResult{Code: Exists, Name: o.user.Name}
	}
	if r := putUser(o).apply(s, fx); r.Code != OK {
		return r
	}
	for vhost := range s.vhosts {
		s.users.PermitEverything(o.user.Name, vhost)
	}
	// Delete the default user, guest. If it stayed, any local client could still log in as an administrator.
	if o.user.Manages() && s.users.GuestHasDefaultPassword() {
		return deleteUser{users.Guest}.apply(s, fx)
	}
	return OpResult{}
}

type deleteUser struct{ name string }

func (o deleteUser) apply(s *State, fx *Effects) OpResult {
	if s.users.Named(o.name) == nil {
		return OpResult{Code: Missing, Name: o.name}
	}
	if o.name == users.Guest && s.users.GuestIsLocked() && s.formatLevel >= NoGuestLevel {
		s.users.DeleteLockedGuest()
	} else if err := s.users.Delete(o.name); err != nil { // The user is the last administrator.
		return OpResult{Code: Refused, Name: o.name}
	}
	s.access++
	s.limits.forget(LimitOf{User: true, Name: o.name})
	// The links that ran with this user's rights lose their owner, and stop.
	s.parameters.Disown(func(owner string) bool { return owner == o.name })
	fx.UsersDeleted = append(fx.UsersDeleted, o.name)
	return OpResult{}
}

type putPermission struct{ permission users.Permission }

func (o putPermission) apply(s *State, fx *Effects) OpResult {
	p := o.permission
	if s.users.Named(p.User) == nil {
		return OpResult{Code: NoUser, Name: p.User}
	}
	if s.vhosts[p.Vhost] == nil {
		return OpResult{Code: NoVhost, Name: p.Vhost}
	}
	if err := s.users.PutPermission(p); err != nil {
		return OpResult{Code: Invalid, Name: p.User}
	}
	s.noteRights(p.User, fx)
	return OpResult{}
}

type deletePermission struct{ user, vhost string }

func (o deletePermission) apply(s *State, fx *Effects) OpResult {
	if !s.users.DeletePermission(o.user, o.vhost) {
		return OpResult{Code: Missing, Name: o.user}
	}
	s.noteRights(o.user, fx)
	return OpResult{}
}

// noteRights follows a change of a user's rights. It invalidates the cached checks of permissions.
func (s *State) noteRights(user string, fx *Effects) {
	s.access++
	fx.RightsChanged = append(fx.RightsChanged, user)
}

// AppendPutUser creates a user, or changes a user's password hash and tags. The result is Refused
// if no administrator would be left.
func AppendPutUser(dst []byte, u users.User) []byte {
	if u.Hashing != users.SHA256 { // opPutUser implies SHA-256. The other op also names the algorithm.
		return varint.AppendBytes(appendUser(dst, opPutHashedUser, u), string(u.Hashing))
	}
	return appendUser(dst, opPutUser, u)
}

// AppendPutFirstUser creates a user with full permissions in all existing vhosts. It does nothing
// if any user other than guest exists. If the new user can manage users and guest still has its
// default password, guest is deleted.
func AppendPutFirstUser(dst []byte, u users.User) []byte { return appendUser(dst, opPutFirstUser, u) }

func appendUser(dst []byte, code opCode, u users.User) []byte {
	dst = varint.AppendBytes(append(dst, byte(code)), u.Name)
	return appendStrings(varint.AppendBytes(dst, u.PasswordHash), u.Tags)
}

func parseUser(r *varint.Reader) users.User {
	return users.User{Name: r.Text(), PasswordHash: append([]byte(nil), r.Bytes()...), Tags: parseStrings(r)}
}

// AppendDeleteUser deletes a user and the user's permissions. The result is Refused for the last
// administrator, except for a locked guest from NoGuestLevel on.
func AppendDeleteUser(dst []byte, name string) []byte {
	return varint.AppendBytes(append(dst, byte(opDeleteUser)), name)
}

// AppendPutPermission sets a user's permissions in a vhost.
func AppendPutPermission(dst []byte, p users.Permission) []byte {
	return varint.AppendTexts(append(dst, byte(opPutPermission)), p.User, p.Vhost, p.Configure, p.Write, p.Read)
}

// AppendDeletePermission removes a user's permissions in a vhost.
func AppendDeletePermission(dst []byte, user, vhost string) []byte {
	return varint.AppendBytes(varint.AppendBytes(append(dst, byte(opDeletePermission)), user), vhost)
}
