package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// fault is something that happens to a machine, or that an operator does. Faults overlap, so a cluster
// often loses its majority. Each function returns when its fault is over, except for a broker's downtime.
type fault struct {
	name   string
	needs  int  // the least number of founders
	sudden bool // it takes effect at once, so it can aim at a step
	play   func(*blow)
}

var faults = []fault{
	{"kill", 1, true, (*blow).kill},
	{"stop", 1, false, (*blow).stopInOrder},
	{"power", 1, true, (*blow).cutPower},
	{"power-of-all", 1, true, (*blow).cutAllPower},
	{"power-at-step", 1, false, (*blow).cutPowerAtStep},
	{"power-at-promise", 1, false, (*blow).cutPowerAtPromise},
	{"pause", 1, true, (*blow).pause},
	{"clock", 1, false, (*blow).stepClock},
	{"slow-disk", 1, true, (*blow).slowDisk},
	{"full-disk", 1, false, (*blow).fillDisk},
	{"failed-sync", 1, true, (*blow).failSync},
	{"cut", 3, true, (*blow).cutPair},
	{"isolate", 3, true, (*blow).isolate},
	{"cut-one-way", 3, true, (*blow).cutOneWay},
	{"break-route", 3, true, (*blow).breakRoute},
	{"lost-disk", 3, false, (*blow).loseDisk},
	{"damage", 3, false, (*blow).damageFile},
	{"flip", 3, false, (*blow).flipBit},
	{"move", 1, false, (*blow).moveQueue},
	{"add-group", 1, false, (*blow).addGroup},
	{"transfer", 3, false, (*blow).transferLeadership},
	{"drain", 3, false, (*blow).drain},
	{"power-in-failover", 3, false, (*blow).cutPowerInFailover},
	{"hung-disk", 1, true, (*blow).hangDisk},
	{"slow-link", 3, false, (*blow).slowLinks},
	{"lossy-link", 3, false, (*blow).losePackets},
	{"starved", 1, false, (*blow).starve},
}

// joining happens once for each of a plan's joiners.
var joining = fault{"join", 3, false, (*blow).join}

// blow is a fault while it is played. Its choices come from its own random numbers, so they repeat.
type blow struct {
	*run
	victim, peer *host
	length       time.Duration
	random       *rand.Rand
	record       *atomic.Pointer[string] // gets the first line of blow.Fault
}

// blowAt returns a blow outside of the script.
func (r *run) blowAt(h *host) *blow {
	random := rand.New(rand.NewPCG(uint64(r.IntN(1<<30)), 0))
	return &blow{run: r, victim: h, peer: r.anyHost(), length: drawLength(random), random: random, record: new(atomic.Pointer[string])}
}

// Fault records that the blow takes effect.
func (b *blow) Fault(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	b.record.CompareAndSwap(nil, &line)
	b.run.Fault("%s", line)
}

// note is like Fault, for a move of queues. The ledger and the clients don't learn of it, so it excuses nothing.
func (b *blow) note(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	b.record.CompareAndSwap(nil, &line)
	b.History.Note("%s", line)
}

func (r *run) wait(d time.Duration) { r.Rest(d, d) }

// anyHost returns a host that has been switched on.
func (r *run) anyHost() *host {
	return stage.Pick(r.Actor, slices.DeleteFunc(slices.Clone(r.hosts), func(h *host) bool { return !h.started() }))
}

// hostNamed returns nil for an unknown name.
func (r *run) hostNamed(name string) *host {
	for _, h := range r.hosts {
		if h.Name == name {
			return h
		}
	}
	return nil
}

func (b *blow) kill() {
	b.Fault("%s is killed for %v", b.victim.Name, b.length)
	b.victim.stayDown(b.length)
	b.victim.kill()
}

func (b *blow) stopInOrder() {
	b.Fault("%s is asked to stop for %v", b.victim.Name, b.length)
	b.victim.stayDown(b.length)
	_, l := b.victim.now()
	l.process.Post(func() {
		if l.stop != nil {
			l.stop()
		}
	})
}

func (b *blow) cutPower() {
	b.Fault("%s loses its power for %v", b.victim.Name, b.length)
	b.victim.stayDown(b.length)
	b.victim.losePower()
}

// cutPowerAtStep also hits the steps of a recovery, a checkpoint or a compaction.
func (b *blow) cutPowerAtStep() {
	disk, _ := b.victim.now()
	if b.random.IntN(2) == 0 {
		b.kill()
	}
	var fired atomic.Bool
	disk.After(1+b.random.IntN(100), func() {
		fired.Store(true)
		b.Reach(powerAtStep)
		b.cutPower()
	})
	b.wait(5 * time.Second)
	disk.After(1, nil)
	if !fired.Load() {
		b.cutPower()
	}
}

// cutPowerAtPromise makes run.onPromise cut the power of all brokers.
func (b *blow) cutPowerAtPromise() { b.awaitsPromise.Store(b) }

// doubtPromise plays cutPowerAtPromise at a client's wish, if the plan has that fault.
func (r *run) doubtPromise() {
	if slices.ContainsFunc(r.plan.faults, func(f fault) bool { return f.name == "power-at-promise" }) {
		r.awaitsPromise.CompareAndSwap(nil, r.blowAt(r.anyHost()))
	}
}

func (r *run) onPromise() {
	if b := r.awaitsPromise.Swap(nil); b != nil && r.Phase() == stage.Stormy {
		r.Reach(powerAtPromise)
		b.cutAllPower()
	}
}

// cutPowerInFailover pauses a broker that leads only queue groups, and cuts all power before they have a new
// leader. The metadata goes on meanwhile, so it keeps each change that should have waited for a queue.
func (b *blow) cutPowerInFailover() {
	pause := *b
	pause.random = rand.New(rand.NewPCG(b.random.Uint64(), 0))
	status, _ := b.status(b.peer) // Without an answer, the drawn victim is paused.
	for _, h := range b.hosts {
		// The first group holds the metadata.
		if slices.IndexFunc(status.Groups, func(g apitypes.ClusterGroup) bool { return g.Leader == h.Name }) > 0 {
			pause.victim = h
			if h == b.victim {
				break
			}
		}
	}
	b.faulting.Go(pause.pause)
	b.wait(between(b.random, 150*time.Millisecond, 300*time.Millisecond))
	b.cutAllPower()
}

func (b *blow) cutAllPower() {
	b.Fault("all brokers lose their power")
	for _, h := range b.hosts {
		h.stayDown(between(b.random, 0, time.Second))
		h.losePower()
	}
}

func (b *blow) pause() {
	h := b.victim
	_, l := h.now()
	b.Fault("%s is paused for %v", h.Name, b.length)
	b.Ledger.Paused(h.Name, b.World.Now()+b.length)
	l.pauses.Add(1)
	l.process.Pause()
	b.wait(b.length)
	if b.random.IntN(2) == 0 { // The hypervisor sets the wall clock.
		h.wallClock.Add(int64(b.length))
	}
	if l.pauses.Add(-1) == 0 {
		b.History.Note("%s resumes", h.Name)
		l.process.Resume()
	}
}

func (b *blow) stepClock() {
	ahead := oneOf(b.random, -time.Hour, -5*time.Second, 0, 5*time.Second, time.Hour)
	if b.plan.founders >= 3 && b.victim == b.hosts[0] { // The others outvote one clock.
		ahead = between(b.random, 0, 2*year) - year
	}
	b.Fault("the wall clock of %s jumps to %v from the true time", b.victim.Name, ahead)
	b.victim.wallClock.Store(int64(ahead))
}

func (b *blow) slowDisk() {
	slowness := between(b.random, 50*time.Millisecond, 2*time.Second)
	b.Fault("each sync of %s takes %v, for %v", b.victim.Name, slowness, b.length)
	b.Ledger.Fault(b.World.Now() + b.length + slowness)
	mend := slowSyncs(slowness).begin(b.victim)
	b.wait(b.length)
	mend()
	b.wait(slowness) // The last slow sync must not reach into the phase Calm.
}

func (b *blow) fillDisk() {
	h := b.victim
	disk, _ := h.now()
	free := oneOf[int64](b.random, 0, 0, 20<<10, diskFreeLimit/2)
	b.Fault("the disk of %s has %d bytes left for %v", h.Name, free, b.length)
	b.Ledger.Fault(b.World.Now() + b.length)
	b.SpoilDisk(h.Name)
	disk.SetFree(free)
	b.wait(b.length)
	b.History.Note("the disk of %s has room again", h.Name)
	disk.SetFree(plenty)
}

func (b *blow) failSync() {
	disk, _ := b.victim.now()
	b.Fault("the next sync of %s fails", b.victim.Name)
	b.SpoilDisk(b.victim.Name)
	disk.FailNextSync()
}

func (b *blow) cutPair() { b.cut("is partitioned from", b.World.Cut, b.peer.Host) }

func (b *blow) isolate() {
	others := b.otherHosts()
	if b.random.IntN(3) == 0 {
		others = append(others, world.OutsideHost)
	}
	b.cut("is partitioned from", b.World.Cut, others...)
}

// cutOneWay makes a broker mute or deaf, for one other broker or for all.
func (b *blow) cutOneWay() {
	others := oneOf(b.random, []string{b.peer.Host}, b.otherHosts())
	if b.random.IntN(2) == 0 {
		b.cut("can't send to", b.World.CutOneWay, others...)
	} else {
		b.cut("can't hear", func(victim, other string) { b.World.CutOneWay(other, victim) }, others...)
	}
}

func (b *blow) otherHosts() (others []string) {
	for _, h := range b.hostsBut(b.victim) {
		others = append(others, h.Host)
	}
	return others
}

// cut separates the victim from other hosts, with the given function.
func (b *blow) cut(verb string, separate func(victim, other string), others ...string) {
	h := b.victim
	b.Fault("%s %s %v for %v", h.Name, verb, others, b.length)
	for _, end := range b.hosts {
		if end == h || slices.Contains(others, end.Host) {
			b.Ledger.Partitioned(end.Name, b.World.Now()+b.length)
		}
	}
	for _, other := range others {
		separate(h.Host, other)
	}
	b.wait(b.length)
	for _, other := range others {
		b.World.Heal(h.Host, other)
	}
}

func (b *blow) breakRoute() {
	b.Fault("the route between %s and %s breaks", b.victim.Name, b.peer.Name)
	b.Ledger.Partitioned(b.victim.Name, b.World.Now())
	b.Ledger.Partitioned(b.peer.Name, b.World.Now())
	b.bus.Break(b.victim.Host, b.peer.Host)
}
