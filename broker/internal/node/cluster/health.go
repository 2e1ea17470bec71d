package cluster

import (
	"runtime"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/health"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file connects package health with the other parts.

func (c *Cluster) wireHealth() {
	c.Health = health.New(health.Config{
		Self: c.Layout.Self(), Log: c.Log, Syncs: c.Syncs, Broker: patient{c}, Logger: c.Logger,
		CPUTime: c.CPUTime, Processors: runtime.GOMAXPROCS(0),
	})
}

// helloPayload returns this broker's report on its health, followed by the heartbeats of its quiescent groups.
func (c *Cluster) helloPayload() []byte {
	beats := c.heartbeats.QuietBeat()
	if report := c.report(); report != nil {
		return append(report, beats...)
	}
	return beats
}

// report returns this broker's report on its health, or nil if it sends none.
func (c *Cluster) report() []byte {
	if c.Layout.StandsBy() {
		return nil
	}
	const usualSize = 128
	return c.Health.AppendReport(make([]byte, 0, usualSize), time.Now())
}

// takeReport handles the report that may begin a datagram, and returns the rest of the datagram.
func (c *Cluster) takeReport(from string, datagram []byte) (rest []byte) {
	if !health.HasReport(datagram) {
		return datagram
	}
	if !c.Peers.Trusted(from) { // Its heartbeats don't count either.
		return nil
	}
	rest, err := c.Health.Receive(time.Now(), from, datagram)
	if err != nil {
		c.Logger.Warn("malformed datagram", "from", from, "err", err)
	}
	if !c.Peers.Trusted(from) { // PeerDown has run meanwhile, and the report must not outlive it.
		c.Health.Forget(from)
	}
	return rest
}

// takesNoEntries reports whether this broker drops what the leaders send to its replicas.
func (c *Cluster) takesNoEntries() bool {
	return c.Health.SitsOut(c.Layout.Self()) || c.Sites.isFullStandby()
}

// AbsentReplicas returns the brokers that have a replica of a group, but store nothing now: they are unreachable,
// stalled, or sit out.
func (c *Cluster) AbsentReplicas(g entry.GroupID) (absent []string) {
	working := c.Peers.Working()
	for _, name := range c.Layout.BrokersOf(g) {
		if !slices.Contains(working, name) || c.Health.SitsOut(name) {
			absent = append(absent, name)
		}
	}
	return absent
}

// patient implements health.Broker.
type patient struct{ c *Cluster }

func (p patient) Members() []string             { return p.c.Layout.Names() }
func (p patient) Serves() bool                  { return p.c.Broker.Ready() }
func (p patient) Applied() (own, newest uint64) { return p.c.Applied.Newest() }
func (p patient) HasAlarm() bool                { return p.c.Statuses.IsOnlyAlarmed(p.c.Health.IsSick) }
func (p patient) NeedsBlocking() bool           { return p.c.Broker.HasFullMemoryQueues() }
func (p patient) Leads() bool                   { return p.c.Elections.LeadsAny() }
func (p patient) IsSpare() bool                 { return p.c.Elections.IsSpare() }

func (p patient) OnHealth() {
	p.c.Elections.RouseAll() // An idle group must hand its leadership over too.
	p.c.Applied.Recheck()
	p.c.Statuses.ApplyAlarms()
	p.c.Broker.OnHealth()
}

// OnReturn ends the checkpoint transfers to a broker that has dropped their messages. They would wait 30 s for an answer.
func (p patient) OnReturn(name string) { p.c.transfers.LaneBroken(name) }

// ProbeDisk syncs a new timestamp of the data directory, which needs no disk space. Only the time counts, not an error.
func (p patient) ProbeDisk() {
	data := p.c.Data
	p.c.Spawn(func() {
		p.c.Syncs.Probe(func() {
			_ = data.Files.Touch(data.Path, time.Now())
			_ = data.Files.SyncDirectory(data.Path)
		})
	})
}

// SendReport leaves the standbys out, because they take no part.
func (p patient) SendReport() {
	report := p.c.report()
	if report == nil {
		return
	}
	for _, name := range p.Members() {
		if name != p.c.Layout.Self() && p.c.Peers.Trusted(name) {
			_ = p.c.Lanes.Backbone().Send(backbone.Beats, name, report) // The next hello has a report too.
		}
	}
}
