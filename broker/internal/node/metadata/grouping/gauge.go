package grouping

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/balance"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// Window is how long a broker measures for a report.
	Window = 2 * time.Second
	// idleCores is the use below which a broker doesn't look its limit up.
	idleCores = 0.01
)

// Host is the broker that a Gauge measures. Its methods are safe for concurrent use.
type Host interface {
	// CPUTime returns the CPU time that the process has used so far. Processors returns the most that it may use in a
	// second, which takes reading some files.
	CPUTime() time.Duration
	Processors() float64
	// WatchStarvation returns a function that reports whether the process has mostly waited for a processor since.
	WatchStarvation() func() bool
	// Stored returns the bytes of the log's live records, and DiskRoom the bytes that are left until the disk alarm.
	Stored() int64
	DiskRoom() int64
	HasAlarm() bool
}

// Gauge owns the measurements of this broker's load. Set all its exported fields.
type Gauge struct {
	Broker, Release string
	Host            Host
	Groups          *base.Table[entry.GroupID, *queuegroup.Group]
	// Leads reports whether this broker leads a group.
	Leads func(entry.GroupID) bool

	last totals // only isStrained uses it
}

// totals holds the counters of a broker at one time.
type totals struct {
	at     time.Time
	cpu    time.Duration
	groups map[entry.GroupID]groupTotals // of the groups that it leads
}

type groupTotals struct {
	worked time.Duration
	bytes  uint64
}

// Report measures for the time Window. It leaves out a group whose leader changes meanwhile. Safe for concurrent use.
func (g *Gauge) Report(ctx context.Context) balance.Report {
	r := balance.Report{Broker: g.Broker, Release: g.Release, Processors: g.Host.Processors(), DiskRoom: g.Host.DiskRoom()}
	began, used, wasStarved := time.Now(), g.Host.CPUTime(), g.Host.WatchStarvation()
	led := g.ledGroups()
	measured := make([]load.Group, len(led))
	var measuring sync.WaitGroup
	for i, group := range led {
		measuring.Go(func() { measured[i], _ = group.Load.Measure(ctx, Window) }) // After an error, the ID is 0.
	}
	_ = base.Sleep(ctx, Window) // The report then lacks the groups.
	measuring.Wait()
	r.Cores = (g.Host.CPUTime() - used).Seconds() / max(time.Since(began), Window).Seconds()
	r.IsStarved, r.HasAlarm = wasStarved(), g.Host.HasAlarm()
	for _, group := range measured {
		if group.ID != 0 {
			r.Groups = append(r.Groups, group)
		}
	}
	return r
}

func (g *Gauge) ledGroups() (led []*queuegroup.Group) {
	for id, group := range g.Groups.All() {
		if id < entry.Volatile && g.Leads(id) {
			led = append(led, group)
		}
	}
	return led
}

// isStrained reports whether balance.Plan might have found a strain at this broker since the last call. It only reads
// counters, so a cluster without a strain sends nothing.
func (g *Gauge) isStrained() bool {
	before, now := g.last, totals{at: time.Now(), cpu: g.Host.CPUTime()}
	for _, group := range g.ledGroups() {
		base.Put(&now.groups, group.ID(), groupTotals{group.Loop().Worked(), group.Load.Bytes()})
	}
	g.last = now
	if before.at.IsZero() {
		return false
	}
	seconds := now.at.Sub(before.at).Seconds()
	cores := (now.cpu - before.cpu).Seconds() / seconds
	for id, group := range now.groups {
		was, wasLed := before.groups[id]
		loop, bytes := min((group.worked-was.worked).Seconds()/seconds, cores), float64(group.bytes-was.bytes)/seconds
		if wasLed && (loop >= balance.NearLimit || bytes >= balance.FloodBytes) {
			return true
		}
	}
	if cores >= idleCores && cores >= balance.NearLimit*g.Host.Processors() {
		return true
	}
	stored := g.Host.Stored()
	return balance.FillsDisk(stored, 0) && balance.FillsDisk(stored, g.Host.DiskRoom()) // The first check spares a system call.
}
