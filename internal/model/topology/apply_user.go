package topology

import "slices"

// maxPattern limits the length of a permission's regular expression, in bytes, because every broker
// keeps the expression in memory. For a new expression, maxPattern also limits the number of steps
// in the compiled form.
const maxPattern = 4096

type putUser struct{ user User }

func (o putUser) apply(s *State, _ *Effects) OpResult {
	if !validName(o.user.Name) || !o.user.Hashing.IsHash(o.user.PasswordHash) {
		return OpResult{Code: Invalid, Name: o.user.Name}
	}
	if !o.user.Manages() && s.lastAdministrator(o.user.Name) {
		return OpResult{Code: Refused, Name: o.user.Name}
	}
	s.access++
	// Readers may still hold a pointer to the old user record, so replace the record instead of modifying it.
	u := &user{User: o.user, permissions: make(map[string]*permission)}
	if s.formatLevel >= SessionEpochLevel {
		u.sessionEpoch = s.applied
	}
	if old := s.users[o.user.Name]; old != nil {
		u.permissions, u.topics, u.limits = old.permissions, old.topics, old.limits
		if slices.Equal(u.PasswordHash, old.PasswordHash) && u.Hashing == old.Hashing && slices.Equal(u.Tags, old.Tags) {
			u.sessionEpoch = old.sessionEpoch
		}
	}
	s.users[o.user.Name] = u
	return OpResult{}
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

type putFirstUser struct{ user User }

func (o putFirstUser) apply(s *State, fx *Effects) OpResult {
	for name := range s.users {
		if name != Guest {
			return OpResult{Code: Exists, Name: o.user.Name}
		}
	}
	if r := putUser(o).apply(s, fx); r.Code != OK {
		return r
	}
	for vhost := range s.vhosts {
		s.users[o.user.Name].permissions[vhost] = everything(o.user.Name, vhost)
	}
	// Delete the default user, guest. If it stayed, any local client could still log in as an administrator.
	if o.user.Manages() && s.VerifyPassword(Guest, guestPassword) {
		return deleteUser{Guest}.apply(s, fx)
	}
	return OpResult{}
}

type deleteUser struct{ name string }

func (o deleteUser) apply(s *State, fx *Effects) OpResult {
	if s.users[o.name] == nil {
		return OpResult{Code: Missing, Name: o.name}
	}
	if s.lastAdministrator(o.name) {
		return OpResult{Code: Refused, Name: o.name}
	}
	s.access++
	delete(s.users, o.name)
	s.disown(func(owner string) bool { return owner == o.name })
	fx.UsersDeleted = append(fx.UsersDeleted, o.name)
	return OpResult{}
}

type putPermission struct{ permission Permission }

func (o putPermission) apply(s *State, _ *Effects) OpResult {
	p := o.permission
	u := s.users[p.User]
	if u == nil {
		return OpResult{Code: NoUser, Name: p.User}
	}
	if s.vhosts[p.Vhost] == nil {
		return OpResult{Code: NoVhost, Name: p.Vhost}
	}
	compiled, err := newPermission(p)
	if err != nil {
		return OpResult{Code: Invalid, Name: p.User}
	}
	s.access++
	u.permissions[p.Vhost] = compiled
	return OpResult{}
}

type deletePermission struct{ user, vhost string }

func (o deletePermission) apply(s *State, _ *Effects) OpResult {
	u := s.users[o.user]
	if u == nil || u.permissions[o.vhost] == nil {
		return OpResult{Code: Missing, Name: o.user}
	}
	s.access++
	delete(u.permissions, o.vhost)
	return OpResult{}
}
