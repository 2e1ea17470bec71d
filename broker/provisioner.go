package broker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/eventexchange"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/seed"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// provisioner owns what a start writes from the configuration into the topology: the cluster's name, the first user,
// the event exchange and the definitions.
type provisioner struct {
	config         *Config
	life           *lifecycle.State
	logger         *slog.Logger
	topology       seed.Topology
	logins         *login.Checker
	eventExchange  *eventexchange.Switch
	newDefinitions func() *definitions.Store
}

func (b *Broker) newProvisioner() *provisioner {
	return &provisioner{
		config: &b.config, life: b.life, logger: b.logger, topology: b.metadata, logins: b.logins,
		eventExchange: b.eventExchange, newDefinitions: b.newDefinitions,
	}
}

// loadDefinitions names the cluster, creates the configured first user, and applies Config.LoadDefinitions.
func (p *provisioner) loadDefinitions(ctx context.Context) (err error) {
	c, definesGuest := p.config, false
	var file definitions.StartupConfig
	if c.LoadDefinitions != "" {
		if file, err = c.readDefinitions(); err != nil {
			return setting.AboutFlag("load-definitions", err)
		}
		definesGuest = slices.ContainsFunc(file.File.Users, func(u definitions.Defined[definitions.User]) bool { return u.Is.Name == users.Guest })
	}
	err = retryOnTimeout(func() (err error) {
		if err := p.nameCluster(ctx); err != nil { // The definitions may start federation links, which use the name.
			return err
		}
		file.NewUser, err = p.seed(ctx, definesGuest)
		return err
	})
	if err != nil {
		return err
	}
	if err := p.declareEventExchange(ctx); err != nil { // The definitions may bind to it.
		return err
	}
	if c.LoadDefinitions != "" {
		p.life.SetNotReady("definitions are being applied")
		err = retryOnTimeout(func() error { return p.newDefinitions().Load(ctx, file) })
	}
	if errors.Is(err, ErrDefinitions) {
		return setting.AboutFlag("load-definitions", err)
	}
	if err != nil {
		return err
	}
	return retryOnTimeout(func() error { return p.settleGuest(ctx) })
}

// nameCluster applies Config.ClusterName. It does not rename a cluster that federates: the queues at the
// upstreams are named after the cluster, and their messages would stay behind.
func (p *provisioner) nameCluster(ctx context.Context) error {
	wanted := p.config.ClusterName
	if wanted == "" {
		return nil
	}
	var name string
	var federates bool
	p.topology.View(func(t *topology.State) {
		name = t.ClusterName()
		federates = metadata.Federates(t)
	})
	if name == wanted {
		return nil
	}
	if federates {
		p.logger.Warn("the cluster keeps its name, because its queues at federation upstreams are named after it: "+
			"let them empty, then run mirrormq rabbitmqctl set_cluster_name", "name", name, "configured", wanted)
		return nil
	}
	_, err := p.topology.Change(ctx, metadata.AppendClusterName(raftgroup.TakeOps(), wanted))
	return err
}

// seed creates the first user, and returns its name. It returns "" if the users stay as they are.
// keepGuest is true if the definitions define guest.
func (p *provisioner) seed(ctx context.Context, keepGuest bool) (string, error) {
	c := p.config
	if c.Seed == (Seed{}) {
		made, err := p.seeder().MakeFirstUser(ctx, c.AdminUser, c.AdminPassword)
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
	made, err := p.seeder().Seed(ctx, s)
	if made {
		return u.Name, nil
	}
	if err == nil {
		p.warnOfLateSeed()
	}
	return "", err
}

// warnOfLateSeed logs a warning if the configured first user or password is not in effect. The
// operator may have added the setting to lock out guest, and would otherwise believe that guest is
// locked out.
func (p *provisioner) warnOfLateSeed() {
	c, late := p.config, false
	p.topology.View(func(t *topology.State) {
		late = (c.AdminUser != "" && t.Users().Named(c.AdminUser) == nil) ||
			(cmp.Or(c.Seed.GuestPassword, "guest") != "guest" && t.Users().GuestHasDefaultPassword())
	})
	if late {
		p.logger.Warn("the default user and password are ignored, because this is not the first start: use mirrormq rabbitmqctl add_user or change_password",
			"user", cmp.Or(c.AdminUser, users.Guest))
	}
}

func (p *provisioner) declareEventExchange(ctx context.Context) error {
	return retryOnTimeout(func() error { return p.eventExchange.Declare(ctx) })
}

// settleGuest removes a locked guest, or admits a remote one. It must follow the definitions, because they may
// replace guest's default password, or define the administrator that takes over from guest.
func (p *provisioner) settleGuest(ctx context.Context) error {
	if err := p.seeder().DropLockedGuest(ctx); err != nil {
		return err
	}
	switch {
	case p.config.RemoteGuest:
		p.logins.WidenGuest(login.Anywhere)
	case p.config.NearbyGuest:
		p.logins.WidenGuest(login.Nearby)
	}
	return nil
}

func (p *provisioner) seeder() *seed.Seeder {
	return &seed.Seeder{Topology: p.topology, Logger: p.logger}
}
