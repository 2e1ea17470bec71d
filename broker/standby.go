package broker

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/websession"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/node/survivor"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// NewRole is the error with which a broker ends after a promotion or a planned switch of sites. It wraps ErrNewcomer,
// so the caller should start the broker again.
type NewRole = standby.NewRole

// Superseded is the fatal error of a broker whose site a promoted standby has replaced. It wraps ErrLost.
type Superseded = standby.Superseded

// Takeover describes the promotion of a standby.
type Takeover = apitypes.Takeover

// Salvaged describes the result of Salvage.
type Salvaged = survivor.Salvaged

// Salvage writes a backup of the messages that a lost site has stored but its standby never got, and that still wait
// in their queues. It needs at least one of that site's brokers.
func Salvage(survivors []*Survivor, t *Takeover, w io.Writer) (Salvaged, error) {
	return survivor.Salvage(survivors, t, BuildVersion, w)
}

func (c Config) validateStandby(refuse func(flag, format string, args ...any)) {
	if c.Standby && len(c.Join) == 0 {
		refuse("standby", "standby: needs join, with the backbone addresses of the active site")
	}
	if c.Standby && c.Fsync != "always" {
		refuse("standby", "standby: needs fsync always, or a loss of power could leave it nothing to promote")
	}
}

// takeRole carries out a change of role that the last run has recorded. It must precede all other use of the data.
func (b *Broker) takeRole() error {
	c, data := &b.config, b.config.dataDirectory()
	r, err := standby.ReadRecord(data)
	switch {
	case err != nil:
		return setting.Errorf("data", "data directory: %w", err)
	case r.Promoted != nil:
		store, err := c.openLog(b.registry, &b.syncs, &b.suspects)
		if err != nil {
			return err
		}
		b.logger.Warn("this standby takes over from the active site", "complete up to", r.Cut.At)
		return errors.Join(survivor.Promote(data, store, r, b.logger), store.Close())
	case r.Rejoin != nil:
		c.Join, c.Standby = r.Rejoin.At, false
		if c.Discover == "" { // A discovered broker takes its own address from that list.
			c.Cluster = nil
		}
		setDefault(&c.Backbone, r.Rejoin.Backbone)
		return standby.SetAside(data, r, b.logger)
	case r.Takeover != nil:
		return Superseded{Takeover: r.Takeover}
	}
	return nil
}

// awaitRoomToRejoin keeps a former standby from joining the promoted one with too little disk space.
// The callback returns the bytes that are left until the disk alarm.
func (f *founder) awaitRoomToRejoin(ctx context.Context, room func() int64) error {
	data := f.config.dataDirectory()
	r, err := standby.ReadRecord(data)
	if err != nil || r.Rejoin == nil {
		return err
	}
	return standby.AwaitRoom(ctx, data, r, room, func(reason string) {
		f.logger.Warn(reason)
		f.life.SetNotReady(reason)
		f.gate.refuseQuietly()
	})
}

// openSite creates b.site. REQUIRES: the broker is a member of its cluster.
func (b *Broker) openSite() error {
	data := b.config.dataDirectory()
	r, err := standby.ReadRecord(data)
	if r.Rejoin != nil {
		r = standby.Record{}
		err = r.Write(data)
	}
	b.site = standby.New(standby.Config{
		Life: b.life, Layout: b.layout, Data: data, Log: b.log, Clock: b.clock, Logger: b.logger, StreamBytes: b.usage.streamBytes,
		Disk: func() (free, limit int64) {
			now := b.alarms.Resources()
			if now.LacksInodes {
				return 0, now.DiskFreeLimit
			}
			return now.DiskFree, now.DiskFreeLimit
		},
	}, r)
	b.beganAsStandby = b.layout.StandsBy()
	return err
}

// awaitRole returns once this broker belongs to the active site, which most do from their start.
func (b *Broker) awaitRole(ctx context.Context) error {
	if b.beganAsStandby && b.cluster.Replacements.AwaitsReplace() {
		return setting.Errorf("standby", "this broker is a standby that has lost its data: empty the data directory again, and start it with --standby --join in place of --cluster")
	}
	if b.beganAsStandby {
		b.life.SetStandby()
		b.logger.Info("this broker is a standby", "name", b.config.Name, "active site", b.layout.Names())
		if b.config.Fsync != "always" { // After a planned switch.
			b.logger.Warn("restart this standby with --fsync always, or a loss of power could leave it nothing to promote")
		}
		b.gate.refuseQuietly()
		b.life.Spawn(b.watchLog)
		b.life.Run(b.keepSessionKey)
		b.life.Run(b.member.AnnounceAddress)
		b.life.Run(func(ctx context.Context) { b.member.AnnounceZone(ctx, b.config.Zone) })
		if err := b.site.StandBy(ctx); err != nil {
			return err
		}
		b.life.EndStandby()
	}
	b.life.Run(b.restartAsStandby)
	return b.founder.awaitFounders(ctx, b.cluster, b.member)
}

// restartAsStandby ends this run once a planned switch has taken the broker's vote.
func (b *Broker) restartAsStandby(ctx context.Context) {
	isDemoted := func() bool { return b.layout.StandsBy() && !b.cluster.Elections.IsVoter(entry.Topology) }
	if base.Await(ctx, b.cluster.Peers.NextChange, isDemoted) != nil {
		return
	}
	if err := b.member.KeepMembers(b.layout.Members()); err != nil {
		b.life.Fail(err)
		return
	}
	b.life.Retire(NewRole("the sites have switched, and this broker is a standby now"))
}

// keepSessionKey stores the key of the web page's sessions. The first sign-in would do that, but it needs the active site.
func (b *Broker) keepSessionKey(ctx context.Context) {
	var key string
	for base.Sleep(ctx, time.Second) == nil {
		b.metadata.View(func(s *topology.State) { key = s.Users().SessionKey() })
		if key != "" {
			return
		}
		_, _ = b.metadata.Change(ctx, websession.AppendNewKey(nil)) // The loop retries.
	}
}
