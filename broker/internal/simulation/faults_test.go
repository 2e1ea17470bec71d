package simulation

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// fault is something that happens to a machine, or that an operator does. Faults overlap, so a cluster
// often loses its majority. Each function returns when its fault is over, except for a broker's downtime.
type fault struct {
	name  string
	needs int // the least number of founders
	play  func(*run, *host)
}

var faults = []fault{
	{"kill", 1, (*run).kill},
	{"stop", 1, (*run).stopInOrder},
	{"power", 1, (*run).cutPower},
	{"power-at-step", 1, (*run).cutPowerAtStep},
	{"power-at-promise", 1, (*run).cutPowerAtPromise},
	{"pause", 1, (*run).pause},
	{"clock", 1, (*run).stepClock},
	{"slow-disk", 1, (*run).slowDisk},
	{"full-disk", 1, (*run).fillDisk},
	{"failed-sync", 1, (*run).failSync},
	{"cut", 3, (*run).cutPair},
	{"isolate", 3, (*run).isolate},
	{"break-route", 3, (*run).breakRoute},
	{"lost-disk", 3, (*run).loseDisk},
	{"move", 1, (*run).moveQueue},
	{"add-group", 1, (*run).addGroup},
	{"transfer", 3, (*run).transferLeadership},
	{"drain", 3, (*run).drain},
	{"power-in-failover", 3, (*run).cutPowerInFailover},
}

// while returns how long a fault lasts. Some outlast the leases, and the 5 s of a suspended session.
func (r *run) while() time.Duration {
	longest := stage.Pick(r.Actor, []time.Duration{200 * time.Millisecond, 2 * time.Second, 4 * time.Second, 12 * time.Second})
	return r.Between(longest/4, longest)
}

func (r *run) wait(d time.Duration) { r.Rest(d, d) }

// anyHost returns a host that has been switched on.
func (r *run) anyHost() *host {
	return stage.Pick(r.Actor, slices.DeleteFunc(slices.Clone(r.hosts), func(h *host) bool { return !h.started() }))
}

func (r *run) kill(h *host) {
	r.Fault("%s is killed", h.Name)
	h.stayDown(r.while())
	h.kill()
}

func (r *run) stopInOrder(h *host) {
	r.Fault("%s is asked to stop", h.Name)
	h.stayDown(r.while())
	_, l := h.now()
	l.process.Post(func() {
		if l.stop != nil {
			l.stop()
		}
	})
}

func (r *run) cutPower(h *host) {
	r.Fault("%s loses its power", h.Name)
	h.stayDown(r.while())
	h.losePower()
}

// cutPowerAtStep also hits the steps of a recovery, a checkpoint or a compaction.
func (r *run) cutPowerAtStep(h *host) {
	disk, _ := h.now()
	if r.Chance(2) {
		r.kill(h)
	}
	disk.After(1+r.IntN(100), func() {
		r.Reach(powerAtStep)
		r.cutPower(h)
	})
	r.wait(5 * time.Second)
	disk.After(1, nil)
}

// cutPowerAtPromise makes run.onPromise cut the power of all brokers.
func (r *run) cutPowerAtPromise(*host) { r.awaitsPromise.Store(true) }

// doubtPromise plays cutPowerAtPromise at a client's wish, if the plan has that fault.
func (r *run) doubtPromise() {
	if slices.ContainsFunc(r.plan.faults, func(f fault) bool { return f.name == "power-at-promise" }) {
		r.cutPowerAtPromise(nil)
	}
}

func (r *run) onPromise() {
	if r.Phase() != stage.Stormy || !r.awaitsPromise.Swap(false) {
		return
	}
	r.Reach(powerAtPromise)
	r.cutAllPower()
}

// cutPowerInFailover pauses a broker that leads only queue groups, and cuts all power before they have a new
// leader. The metadata goes on meanwhile, so it keeps each change that should have waited for a queue.
func (r *run) cutPowerInFailover(at *host) {
	status, err := r.status(at)
	if err != nil {
		return
	}
	// The first group holds the metadata.
	leaders := slices.DeleteFunc(slices.Clone(r.hosts), func(h *host) bool {
		return slices.IndexFunc(status.Groups, func(g apitypes.ClusterGroup) bool { return g.Leader == h.Name }) <= 0
	})
	if len(leaders) == 0 {
		return
	}
	r.faulting.Go(func() { r.pause(stage.Pick(r.Actor, leaders)) })
	r.Rest(150*time.Millisecond, 300*time.Millisecond)
	r.cutAllPower()
}

func (r *run) cutAllPower() {
	r.Fault("all brokers lose their power")
	for _, h := range r.hosts {
		h.stayDown(r.Between(0, time.Second))
		h.losePower()
	}
}

func (r *run) pause(h *host) {
	_, l := h.now()
	if l.process.Paused() {
		return
	}
	length := r.while()
	r.Fault("%s is paused for %v", h.Name, length)
	r.Ledger.Paused(h.Name, r.World.Now()+length)
	l.process.Pause()
	r.wait(length)
	if r.Chance(2) { // The hypervisor sets the wall clock.
		h.wallClock.Add(int64(length))
	}
	r.History.Note("%s resumes", h.Name)
	l.process.Resume()
}

func (r *run) stepClock(h *host) {
	ahead := stage.Pick(r.Actor, []time.Duration{-time.Hour, -5 * time.Second, 0, 5 * time.Second, time.Hour})
	r.Fault("the wall clock of %s jumps to %v from the true time", h.Name, ahead)
	h.wallClock.Store(int64(ahead))
}

func (r *run) slowDisk(h *host) {
	slowness := r.Between(50*time.Millisecond, 2*time.Second)
	r.Fault("each sync of %s takes %v", h.Name, slowness)
	h.slowness.Store(int64(slowness))
	length := r.while()
	r.Ledger.Fault(r.World.Now() + length + slowness)
	r.wait(length)
	h.slowness.Store(0)
	r.wait(slowness) // The last slow sync must not reach into the phase Calm.
}

func (r *run) fillDisk(h *host) {
	disk, _ := h.now()
	free := stage.Pick(r.Actor, []int64{0, 0, 20 << 10, diskFreeLimit / 2})
	r.Fault("the disk of %s has %d bytes left", h.Name, free)
	r.SpoilDisk(h.Name)
	disk.SetFree(free)
	r.wait(r.while())
	r.History.Note("the disk of %s has room again", h.Name)
	disk.SetFree(plenty)
}

func (r *run) failSync(h *host) {
	disk, _ := h.now()
	r.Fault("the next sync of %s fails", h.Name)
	r.SpoilDisk(h.Name)
	disk.FailNextSync()
}

func (r *run) cutPair(h *host) { r.cut(h, r.anyHost().Host) }

func (r *run) isolate(h *host) {
	var others []string
	for _, other := range r.hosts {
		others = append(others, other.Host)
	}
	if r.Chance(3) {
		others = append(others, world.OutsideHost)
	}
	r.cut(h, others...)
}

func (r *run) cut(h *host, others ...string) {
	others = slices.DeleteFunc(others, func(other string) bool { return other == h.Host })
	length := r.while()
	r.Fault("%s is cut off from %v for %v", h.Name, others, length)
	for _, end := range r.hosts {
		if end == h || slices.Contains(others, end.Host) {
			r.Ledger.CutOff(end.Name, r.World.Now()+length)
		}
	}
	for _, other := range others {
		r.World.Cut(h.Host, other)
	}
	r.wait(length)
	for _, other := range others {
		r.World.Heal(h.Host, other)
	}
}

func (r *run) breakRoute(h *host) {
	if other := r.anyHost(); other != h {
		r.Fault("the route between %s and %s breaks", h.Name, other.Name)
		r.Ledger.CutOff(h.Name, r.World.Now())
		r.Ledger.CutOff(other.Name, r.World.Now())
		r.bus.Break(h.Host, other.Host)
	}
}
