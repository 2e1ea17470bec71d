package users

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// Permission holds a user's permissions in a vhost. Each is a regular expression (pattern.Matcher)
// that must match somewhere in a resource's name. An empty expression matches only the empty name,
// as in RabbitMQ.
type Permission struct {
	User, Vhost            string
	Configure, Write, Read string
}

// Key identifies the permission.
func (p Permission) Key() objects.Key { return objects.Key{Vhost: p.Vhost, Owner: p.User} }

// Action is a kind of access that a permission grants.
type Action uint8

const (
	Configure Action = iota
	Write
	Read
)

// String names the action as RabbitMQ's error texts do.
func (a Action) String() string {
	switch a {
	case Configure:
		return "configure"
	case Write:
		return "write"
	}
	return "read"
}

type permission struct {
	Permission
	patterns [3]namePattern // indexed by Action
}

func newPermission(p Permission) (*permission, error) {
	compiled := &permission{Permission: p}
	for i, text := range []string{p.Configure, p.Write, p.Read} {
		var err error
		if compiled.patterns[i], err = compilePattern(text); err != nil {
			return nil, err
		}
	}
	return compiled, nil
}

// everything returns full permissions in a vhost.
func everything(user, vhost string) *permission {
	all := namePattern{all: true}
	return &permission{Permission{User: user, Vhost: vhost, Configure: ".*", Write: ".*", Read: ".*"}, [3]namePattern{all, all, all}}
}

// CheckPermission returns why a new permission is invalid, or "".
func CheckPermission(p *Permission) string {
	for _, field := range []struct{ name, pattern string }{{"configure", p.Configure}, {"write", p.Write}, {"read", p.Read}} {
		if err := objects.CheckPattern(field.pattern); err != nil {
			return "invalid_regexp: " + field.name + ": " + err.Error()
		}
	}
	// CheckPattern has checked the syntax and the complexity. Compiling also checks the length.
	if _, err := newPermission(*p); err != nil {
		return "invalid_regexp: " + err.Error()
	}
	return ""
}

// PutPermission sets a user's permission in a vhost. It fails if it can't compile an expression.
// REQUIRES: the user exists.
func (s *State) PutPermission(p Permission) error {
	compiled, err := newPermission(p)
	if err != nil {
		return err
	}
	s.users[p.User].permissions[p.Vhost] = compiled
	return nil
}

// PermitEverything gives a user full permissions in a vhost. REQUIRES: the user exists.
func (s *State) PermitEverything(user, vhost string) {
	s.users[user].permissions[vhost] = everything(user, vhost)
}

// DeletePermission removes a user's permission in a vhost, and reports whether there was one.
func (s *State) DeletePermission(user, vhost string) bool {
	u := s.users[user]
	if u == nil || u.permissions[vhost] == nil {
		return false
	}
	delete(u.permissions, vhost)
	return true
}

// Permissions lists all permissions, sorted by user and vhost.
func (s *State) Permissions() []Permission {
	var list []Permission
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		u := s.users[name]
		for _, vhost := range slices.Sorted(maps.Keys(u.permissions)) {
			list = append(list, u.permissions[vhost].Permission)
		}
	}
	return list
}

// MayOpen reports whether a user may connect to a vhost.
//
// The reserved name Operator has no user record, and has all rights here and in Permits. A link runs under that name
// if no user made it, for example if it comes from the definitions loaded at a start.
func (s *State) MayOpen(user, vhost string) bool {
	if u := s.users[user]; u != nil {
		return u.permissions[vhost] != nil
	}
	return s.isOperator(user)
}

// Permits reports whether a user may perform the action on the named queue or exchange. It runs a regular expression.
func (s *State) Permits(user, vhost string, action Action, name string) bool {
	if u := s.users[user]; u != nil {
		p := u.permissions[vhost]
		return p != nil && p.patterns[action].matches(name)
	}
	return s.isOperator(user)
}
