package simulation

import (
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// aim is a protocol whose steps take milliseconds, so that a fault at a random time would rarely meet them.
type aim struct {
	name string
	// causes name the faults that start the protocol. Without any, the clients start it.
	causes []string
	// followsAbsence says that the protocol starts when its cause ends.
	followsAbsence bool
	// Only a cluster takes the steps on the wire.
	steps, stepsOnWire []step
}

var aims = []aim{
	{
		name: "election", causes: []string{"kill", "power", "pause", "isolate"},
		stepsOnWire: []step{leaderMissed, votesAsked, voteAnswered, leaderElected, unackedReported, sessionResumed},
	},
	{name: "handover", causes: []string{"stop", "transfer", "drain"}, stepsOnWire: []step{handoverAnnounced, votesAsked, leaderElected}},
	moveAim,
	{
		name: "catch-up", causes: []string{"kill", "power", "isolate"}, followsAbsence: true,
		stepsOnWire: []step{entriesRefused, checkpointOffered, checkpointSent, checkpointInstalled},
	},
	{name: "checkpoint", steps: []step{checkpointWritten, segmentDropped}},
	{name: "dead-letter", stepsOnWire: []step{messageDied, letterEnqueued}},
	{name: "transaction", steps: []step{commitSent}},
	{name: "declare", stepsOnWire: []step{queueCreated, queueDeleted}},
	{name: "stream", stepsOnWire: []step{producerClaimed, offsetStored}},
}

var moveAim = aim{
	name: "move", causes: []string{"move"}, steps: []step{moveAsked, moveFinished},
	stepsOnWire: []step{messageCopied, queueFrozen, queueHandedOver, unackedReported, queueArrived, moveCancelled, queueVacated},
}

// joinAim belongs to each join of a script.
var joinAim = aim{name: "join", steps: []step{joinAccepted, membersChanging, copyBegun}}

// ambushPatience is how long a fault waits for its step.
const ambushPatience = 4 * time.Second

// ambush makes a fault hit the broker that takes a step. A message of that step has not arrived by then.
type ambush struct {
	step     step
	hitsPeer bool          // the message's recipient is hit instead
	opens    time.Duration // steps don't count for this long
	delay    time.Duration // from the step to the fault
}

// sighting is a step that a broker has taken. The peer is "" unless the step is a message.
type sighting struct{ taker, peer string }

// lookout holds the faults that wait for steps. Any bubble may use it.
type lookout struct {
	mu      sync.Mutex
	waiting map[step][]chan sighting // the channels belong to the clients' bubble
}

// await returns when the blow is due, and gives it the step's brokers. If the step doesn't come in time, the blow
// keeps the brokers that the seed has drawn. So a run plays the same faults, whichever steps it takes.
func (a *ambush) await(b *blow, stormEnd time.Time) {
	left := func() time.Duration { return max(time.Until(stormEnd)-a.delay, 0) }
	b.wait(min(a.opens, left()))
	seen := b.lookout.watch(a.step)
	defer b.lookout.forget(a.step, seen)
	select {
	case s := <-seen:
		b.History.Note("%s takes the step: %s", s.taker, a.step)
		b.Reach(a.step.hit())
		b.turnTo(b.hostNamed(s.taker), b.hostNamed(s.peer))
		if a.hitsPeer && s.peer != "" {
			b.victim, b.peer = b.peer, b.victim
		}
		b.wait(a.delay)
	case <-time.After(min(ambushPatience, left())):
		b.Reach(stepMissed)
	case <-b.Context().Done():
	}
}

// turnTo changes the blow's brokers. The peer may be nil.
func (b *blow) turnTo(victim, peer *host) {
	switch {
	case peer != nil:
		b.peer = peer
	case b.peer == victim:
		b.peer = b.victim
	}
	b.victim = victim
}

func (l *lookout) watch(s step) chan sighting {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting == nil {
		l.waiting = map[step][]chan sighting{}
	}
	seen := make(chan sighting, 1)
	l.waiting[s] = append(l.waiting[s], seen)
	return seen
}

func (l *lookout) forget(s step, seen chan sighting) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting[s] = slices.DeleteFunc(l.waiting[s], func(other chan sighting) bool { return other == seen })
	if len(l.waiting[s]) == 0 {
		delete(l.waiting, s)
	}
}

func (l *lookout) isIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) == 0
}

// take removes the fault that has waited longest for a step. It returns nil if none waits.
func (l *lookout) take(s step) (seen chan sighting) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if waiting := l.waiting[s]; len(waiting) > 0 {
		seen, l.waiting[s] = waiting[0], waiting[1:]
	}
	return seen
}

// took reports a step, from any bubble, and ignores "". The clients' bubble has the next turn, so it acts before
// any broker.
func (r *run) took(s step, taker, peer string) {
	if s == "" {
		return
	}
	r.Reach(s.seen())
	if seen := r.lookout.take(s); seen != nil {
		r.World.Outside().Post(func() { seen <- sighting{taker, peer} })
	}
}

// stepEvents returns an event for each step at which a fault can aim. A long run must recognise them all,
// and must hit each step of a move with a fault.
func stepEvents() (events []stage.Event) {
	for _, a := range append(slices.Clone(aims), joinAim) {
		for _, s := range slices.Concat(a.steps, a.stepsOnWire) {
			events = append(events, s.seen())
		}
	}
	for _, s := range slices.Concat(moveAim.steps, moveAim.stepsOnWire) {
		events = append(events, s.hit())
	}
	return events
}
