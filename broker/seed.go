package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/seed"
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

// seed creates the first user, and returns its name. It returns "" if the users stay as they are.
// keepGuest is true if the definitions define guest.
func (b *Broker) seed(ctx context.Context, keepGuest bool) (string, error) {
	c := b.config
	if c.Seed == (Seed{}) {
		made, err := b.seeder().MakeFirstUser(ctx, c.AdminUser, c.AdminPassword)
		if !made {
			return "", err
		}
		return c.AdminUser, err
	}
	u, permission := c.firstUser()
	s := seed.Config{Permission: permission, KeepGuest: keepGuest, KeepRoot: c.LoadDefinitions != ""}
	if c.AdminUser != "" || !c.Seed.NoGuest {
		u.PasswordHash = metadata.HashPassword(cmp.Or(c.AdminPassword, c.Seed.GuestPassword, "guest"))
		s.User = &u
	}
	made, err := b.seeder().Seed(ctx, s)
	if made {
		return u.Name, nil
	}
	if err == nil {
		b.warnOfLateSeed()
	}
	return "", err
}

// warnOfLateSeed logs a warning if the configured first user or password is not in effect. The
// operator may have added the setting to lock out guest, and would otherwise believe that guest is
// locked out.
func (b *Broker) warnOfLateSeed() {
	c, late := b.config, false
	b.metadata.View(func(t *topology.State) {
		late = (c.AdminUser != "" && t.Users().Named(c.AdminUser) == nil) ||
			(cmp.Or(c.Seed.GuestPassword, "guest") != "guest" && t.Users().GuestHasDefaultPassword())
	})
	if late {
		b.metadata.Logger.Warn("the default user and password are ignored, because this is not the first start: use mirrormq rabbitmqctl add_user or change_password",
			"user", cmp.Or(c.AdminUser, users.Guest))
	}
}

// loadDefinitions names the cluster, creates the configured first user, and applies Config.LoadDefinitions.
func (b *Broker) loadDefinitions(ctx context.Context) (err error) {
	c, definesGuest := b.config, false
	var file definitions.StartupConfig
	if c.LoadDefinitions != "" {
		if file, err = c.readDefinitions(); err != nil {
			return setting.AboutFlag("load-definitions", err)
		}
		definesGuest = slices.ContainsFunc(file.File.Users, func(u definitions.Defined[definitions.User]) bool { return u.Is.Name == users.Guest })
	}
	err = retryOnTimeout(func() (err error) {
		if err := b.nameCluster(ctx); err != nil { // The definitions may start federation links, which use the name.
			return err
		}
		file.NewUser, err = b.seed(ctx, definesGuest)
		return err
	})
	if err != nil {
		return err
	}
	if err := b.declareEventExchange(ctx); err != nil { // The definitions may bind to it.
		return err
	}
	if c.LoadDefinitions != "" {
		b.life.SetNotReady("definitions are being applied")
		err = retryOnTimeout(func() error { return b.newDefinitions().Load(ctx, file) })
	}
	if errors.Is(err, ErrDefinitions) {
		return setting.AboutFlag("load-definitions", err)
	}
	if err != nil {
		return err
	}
	return retryOnTimeout(func() error { return b.settleGuest(ctx) })
}

// settleGuest removes a locked guest, or admits a remote one. It must follow the definitions, because they may
// replace guest's default password, or define the administrator that takes over from guest.
func (b *Broker) settleGuest(ctx context.Context) error {
	if err := b.seeder().DropLockedGuest(ctx); err != nil {
		return err
	}
	if b.config.RemoteGuest {
		b.logins.AdmitRemoteGuest()
	}
	return nil
}

func (b *Broker) seeder() *seed.Seeder {
	return &seed.Seeder{Topology: b.metadata, Logger: b.metadata.Logger}
}
