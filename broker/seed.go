package broker

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Seed describes the first user and vhost of a new cluster, like RabbitMQ's default_… settings. The
// user is Config.AdminUser, or guest if that is empty. A Seed is applied once: it is ignored after
// any change to the users.
type Seed struct {
	// GuestPassword is the password of guest. Default "guest".
	GuestPassword string
	// NoGuest removes guest, unless Config.LoadDefinitions defines that user.
	NoGuest bool
	// Vhost is created in place of "/". Default "/".
	Vhost string
	// Tags lists the user's tags, separated by commas. Default "administrator"; "-" for none.
	Tags string
	// Configure, Write and Read are the user's permissions in Vhost. Default ".*".
	Configure, Write, Read string
}

// firstUser returns the first user and its permissions, with the defaults filled in.
func (c Config) firstUser() (users.User, users.Permission) {
	s, u := c.Seed, users.User{Name: cmp.Or(c.AdminUser, users.Guest)}
	if s.Tags != "-" {
		u.Tags = strings.FieldsFunc(cmp.Or(s.Tags, users.Administrator), func(r rune) bool { return r == ',' || r == ' ' })
	}
	return u, users.Permission{
		User: u.Name, Vhost: cmp.Or(s.Vhost, "/"), Configure: cmp.Or(s.Configure, ".*"), Write: cmp.Or(s.Write, ".*"), Read: cmp.Or(s.Read, ".*"),
	}
}

func (c Config) validateSeed() error {
	if c.Seed == (Seed{}) {
		return nil
	}
	u, permission := c.firstUser()
	switch {
	case c.Seed.GuestPassword != "" && (c.AdminUser != "" || c.Seed.NoGuest):
		return setting.Errorf("guest-password", "guest password: there is no guest, because an admin user or no-guest is given")
	case u.Name == users.Guest && !u.HasTag(users.Administrator):
		return setting.Errorf("default-tags", "default tags: guest needs the tag administrator; choose another name for the first user")
	}
	problem := cmp.Or(users.CheckUser(&u), topology.CheckVhost(&topology.Vhost{Name: permission.Vhost}), users.CheckPermission(&permission))
	if problem != "" {
		return fmt.Errorf("the first user or vhost: %s", problem)
	}
	return nil
}
