package httpserver

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// fakeAccess keeps users, permissions and vhosts in plain slices. If its error field is set, every
// change returns that error.
type fakeAccess struct {
	users       []topology.User
	permissions []topology.Permission
	vhosts      []topology.Vhost
	policies    []topology.Policy
	err         error
}

func (f *fakeAccess) Users() []topology.User             { return slices.Clone(f.users) }
func (f *fakeAccess) Permissions() []topology.Permission { return slices.Clone(f.permissions) }
func (f *fakeAccess) Vhosts() []topology.Vhost           { return slices.Clone(f.vhosts) }

func (f *fakeAccess) User(name string) (topology.User, bool) {
	if i := f.find(name); i >= 0 {
		return f.users[i], true
	}
	return topology.User{}, false
}

func (f *fakeAccess) find(name string) int {
	return slices.IndexFunc(f.users, func(u topology.User) bool { return u.Name == name })
}

func (f *fakeAccess) MayEnter(user, vhost string) bool {
	return slices.ContainsFunc(f.permissions, func(p topology.Permission) bool { return p.User == user && p.Vhost == vhost })
}

func (f *fakeAccess) hasVhost(name string) bool {
	return slices.ContainsFunc(f.vhosts, func(v topology.Vhost) bool { return v.Name == name })
}

func (f *fakeAccess) PutUser(_ context.Context, u topology.User) (bool, error) {
	if i := f.find(u.Name); i >= 0 {
		f.users[i] = u
		return false, f.err
	}
	f.users = append(f.users, u)
	return true, f.err
}

func (f *fakeAccess) DeleteUser(_ context.Context, name string) error {
	i := f.find(name)
	if i < 0 {
		return apitypes.ErrNotFound
	}
	f.users = slices.Delete(f.users, i, i+1)
	return f.err
}

func (f *fakeAccess) remove(user, vhost string) bool {
	n := len(f.permissions)
	f.permissions = slices.DeleteFunc(f.permissions, func(p topology.Permission) bool { return p.User == user && p.Vhost == vhost })
	return len(f.permissions) < n
}

func (f *fakeAccess) PutPermission(_ context.Context, p topology.Permission) (bool, error) {
	if !f.hasVhost(p.Vhost) || f.find(p.User) < 0 {
		return false, apitypes.ErrNotFound
	}
	replaced := f.remove(p.User, p.Vhost)
	f.permissions = append(f.permissions, p)
	return !replaced, f.err
}

func (f *fakeAccess) DeletePermission(_ context.Context, user, vhost string) error {
	if !f.remove(user, vhost) {
		return apitypes.ErrNotFound
	}
	return f.err
}

func (f *fakeAccess) PutVhost(_ context.Context, v topology.Vhost, creator string) (bool, error) {
	for i := range f.vhosts {
		if f.vhosts[i].Name == v.Name {
			f.vhosts[i] = v
			return false, f.err
		}
	}
	f.vhosts = append(f.vhosts, v)
	f.permissions = append(f.permissions, topology.Permission{User: creator, Vhost: v.Name, Configure: ".*", Write: ".*", Read: ".*"})
	return true, f.err
}

func (f *fakeAccess) DeleteVhost(_ context.Context, name string) error {
	if !f.hasVhost(name) {
		return apitypes.ErrNotFound
	}
	f.vhosts = slices.DeleteFunc(f.vhosts, func(v topology.Vhost) bool { return v.Name == name })
	f.permissions = slices.DeleteFunc(f.permissions, func(p topology.Permission) bool { return p.Vhost == name })
	return f.err
}

func (f *fakeAccess) Policies() []topology.Policy { return slices.Clone(f.policies) }

func (f *fakeAccess) removePolicy(vhost, name string, operator bool) bool {
	n := len(f.policies)
	f.policies = slices.DeleteFunc(f.policies, func(p topology.Policy) bool { return p.Vhost == vhost && p.Name == name && p.Operator == operator })
	return len(f.policies) < n
}

func (f *fakeAccess) PutPolicy(_ context.Context, p topology.Policy) (bool, error) {
	replaced := f.removePolicy(p.Vhost, p.Name, p.Operator)
	f.policies = append(f.policies, p)
	return !replaced, f.err
}

func (f *fakeAccess) PolicyLosses(topology.Policy) ([]apitypes.PolicyLoss, error) { return nil, f.err }

func (f *fakeAccess) DeletePolicy(_ context.Context, vhost, name string, operator bool) error {
	if !f.removePolicy(vhost, name, operator) {
		return apitypes.ErrNotFound
	}
	return f.err
}
