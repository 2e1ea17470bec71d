package copier

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/definitions"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// protectOwner removes everything that would change the owner's login or rights. A new password would lock
// the administrator out of the migration, and narrower rights would stop the bridges.
func protectOwner(d *definitions.File, s *topology.State, owner, oldPassword string) {
	drop(&d.Users, func(u *definitions.User, at definitions.Position) bool {
		if u.Name != owner {
			return false
		}
		here := s.User(owner)
		// Each broker salts a password in its own way, so different hashes prove nothing.
		if here != nil && !sameLogin(here, &u.User) && (!s.VerifyPassword(owner, oldPassword) || !slices.Equal(here.Tags, u.Tags)) {
			d.LeftOut = append(d.LeftOut, at.LeftOut("password and tags", "this user runs the migration, so its password, tags and permissions in this cluster stay"))
		}
		return true
	})
	drop(&d.Permissions, func(p *topology.Permission, _ definitions.Position) bool { return p.User == owner })
	drop(&d.TopicPermissions, func(p *topology.TopicPermission, _ definitions.Position) bool { return p.User == owner })
	drop(&d.Limits, func(l *definitions.Limits, _ definitions.Position) bool { return l.Of.User && l.Of.Name == owner })
}

// withoutLockOuts omits the limits that would close an existing user or vhost of this cluster. The finish
// of an earlier migration leaves such limits at the old broker.
func withoutLockOuts(all []definitions.Defined[definitions.Limits], s *topology.State) []definitions.Defined[definitions.Limits] {
	return slices.DeleteFunc(slices.Clone(all), func(l definitions.Defined[definitions.Limits]) bool {
		_, exists := s.Vhost(l.Is.Of.Name)
		if l.Is.Of.User {
			exists = s.User(l.Is.Of.Name) != nil
		}
		most := l.Is.Most["max-connections"]
		return exists && most != nil && *most == 0
	})
}

func sameLogin(a, b *topology.User) bool { return a.SameHash(b) && slices.Equal(a.Tags, b.Tags) }

// ownerPermissions returns full permissions for the existing vhosts that the owner can't use yet. The
// import itself gives the owner such permissions in new vhosts.
func ownerPermissions(d *definitions.File, s *topology.State, owner string) (list []definitions.Defined[topology.Permission]) {
	for _, v := range d.Vhosts {
		if _, exists := s.Vhost(v.Is.Name); exists && s.CheckVhost(owner, v.Is.Name) != nil {
			list = append(list, definitions.Defined[topology.Permission]{
				Is: topology.Permission{User: owner, Vhost: v.Is.Name, Configure: ".*", Write: ".*", Read: ".*"},
				At: definitions.Position{Section: "permissions", Name: owner, Vhost: v.Is.Name},
			})
		}
	}
	return list
}

// replacedUsers returns a warning for each user of this cluster that the import changes.
func replacedUsers(d *definitions.File, s *topology.State) (warnings []string) {
	for _, u := range d.Users {
		if here := s.User(u.Is.Name); here != nil && !sameLogin(here, &u.Is.User) {
			warnings = append(warnings, fmt.Sprintf("the user '%s' exists in this cluster, and gets the password and tags from the old broker", u.Is.Name))
		}
	}
	return warnings
}
