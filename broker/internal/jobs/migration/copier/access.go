package copier

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// protectOwner removes everything that would change the owner's login or rights. A new password would lock
// the administrator out of the migration, and narrower rights would stop the bridges.
func protectOwner(d *definitions.File, s *topology.State, owner, oldPassword string) {
	drop(&d.Users, func(u *definitions.User, at definitions.Position) bool {
		if u.Name != owner {
			return false
		}
		here := s.Users().Named(owner)
		// Each broker salts a password in its own way, so different hashes prove nothing.
		if here != nil && !sameLogin(here, &u.User) && (!s.Users().VerifyPassword(owner, oldPassword) || !slices.Equal(here.Tags, u.Tags)) {
			d.LeftOut = append(d.LeftOut, at.LeftOut("password and tags", "this user runs the migration, so its password, tags and permissions in this cluster stay"))
		}
		return true
	})
	drop(&d.Permissions, func(p *users.Permission, _ definitions.Position) bool { return p.User == owner })
	drop(&d.TopicPermissions, func(p *users.TopicPermission, _ definitions.Position) bool { return p.User == owner })
	drop(&d.Limits, func(l *definitions.Limits, _ definitions.Position) bool { return l.Of.User && l.Of.Name == owner })
}

// keepExistingUsers removes the users that this cluster has already, and their limits. Such a user may
// serve vhosts that the migration has not selected.
func keepExistingUsers(d *definitions.File, s *topology.State) {
	d.Users, d.Limits, d.LeftOut = slices.Clone(d.Users), slices.Clone(d.Limits), slices.Clone(d.LeftOut)
	drop(&d.Users, func(u *definitions.User, at definitions.Position) bool {
		here := s.Users().Named(u.Name)
		if here != nil && !sameLogin(here, &u.User) {
			d.LeftOut = append(d.LeftOut, at.LeftOut("password and tags", "this cluster keeps its own user of that name, which gets the permissions"))
		}
		return here != nil
	})
	drop(&d.Limits, func(l *definitions.Limits, _ definitions.Position) bool {
		return l.Of.User && s.Users().Named(l.Of.Name) != nil
	})
}

// leaveOutLockOuts removes each connection limit of 0. The finish of a migration sets that limit at the old
// broker, and a copy would lock the clients out of this cluster too.
func leaveOutLockOuts(d *definitions.File) {
	for _, l := range d.Limits {
		if most := l.Is.Most[topology.MaxConnections]; most == nil || *most != 0 {
			continue
		}
		delete(l.Is.Most, topology.MaxConnections)
		kind := vhostKind
		if l.Is.Of.User {
			kind = userKind
		}
		d.LeftOut = append(d.LeftOut, apitypes.LeftOut{
			Kind: kind, Name: l.Is.Of.Name, Setting: topology.MaxConnections,
			Reason: "a limit of 0 would lock the clients out of this cluster; set it here if you want that",
		})
	}
}

func sameLogin(a, b *users.User) bool { return a.SameHash(b) && slices.Equal(a.Tags, b.Tags) }

// ownerPermissions returns full permissions for the existing vhosts that the owner can't use yet. The
// import itself gives the owner such permissions in new vhosts.
func ownerPermissions(d *definitions.File, s *topology.State, owner string) (list []definitions.Defined[users.Permission]) {
	for _, v := range d.Vhosts {
		if _, exists := s.Vhost(v.Is.Name); exists && s.CheckVhost(owner, v.Is.Name) != nil {
			list = append(list, definitions.Defined[users.Permission]{
				Is: users.Permission{User: owner, Vhost: v.Is.Name, Configure: ".*", Write: ".*", Read: ".*"},
				At: definitions.Position{Section: "permissions", Name: owner, Vhost: v.Is.Name},
			})
		}
	}
	return list
}

// replacedUsers returns a warning for each user of this cluster that the import changes.
func replacedUsers(d *definitions.File, s *topology.State) (warnings []string) {
	for _, u := range d.Users {
		if here := s.Users().Named(u.Is.Name); here != nil && !sameLogin(here, &u.Is.User) {
			warnings = append(warnings, fmt.Sprintf("the user '%s' exists in this cluster, and gets the password and tags from the old broker", u.Is.Name))
		}
	}
	return warnings
}
