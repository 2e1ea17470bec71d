package backups

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// guestFate says how a restore removes the cluster's default guest, whose password everybody knows.
type guestFate int

const (
	guestStays     guestFate = iota // or the backup's guest overwrites it, like any other user
	guestDeleted                    // the backup has no guest
	guestRecreated                  // the backup's guest is no administrator, so it can't overwrite the last one
)

func hasDefaultGuest(s *topology.State) bool {
	all := s.Users()
	return all.GuestHasDefaultPassword() && slices.Equal(all.Named(users.Guest).Tags, []string{users.Administrator})
}

// coversUsers reports whether the selected part of a backup says which users exist. That may be none.
func coversUsers(r *backupfile.Reader, selected topology.Selection) bool {
	isWhole := r.Head.WholeCluster || r.Topology.Users().Len() > 0 // The second test is for earlier releases.
	return isWhole && selected.Vhost == ""
}

// planGuest chooses the fate of the default guest. REQUIRES: coversUsers, and compareUsers has run.
func (p *plan) planGuest(wanted, now *topology.State) {
	if !hasDefaultGuest(now) {
		return
	}
	takesOver := func(u *users.User) bool { return u.Name != users.Guest && u.Manages() }
	hasSuccessor := slices.ContainsFunc(now.Users().All(), takesOver) ||
		slices.ContainsFunc(p.users, func(u users.User) bool { return takesOver(&u) })
	switch saved := wanted.Users().Named(users.Guest); {
	case saved == nil:
		p.guest = guestDeleted
	case !saved.Manages() && !hasSuccessor:
		p.guest = guestRecreated
	}
}

// deleteGuest locks guest first, because the topology deletes no other last administrator.
func (c *changes) deleteGuest() {
	c.add(topology.AppendPutUser(c.ops, users.LockedGuest()), nil)
	c.add(topology.AppendDeleteUser(c.ops, users.Guest), nil)
}
