package bridge

// Mode selects the rule by which messages pass.
type Mode uint8

// The modes.
const (
	// Forward passes a message to the side that has a consumer for it. An ordered queue passes messages
	// only to this cluster.
	Forward Mode = iota
	// Back is like Forward, but an ordered queue passes messages only to the old broker.
	Back
	// DrainForward passes all messages to this cluster.
	DrainForward
	// DrainBack passes all messages to the old broker.
	DrainBack
)

func (m Mode) drains() bool { return m == DrainForward || m == DrainBack }

// direction says where a worker takes messages.
type direction uint8

const (
	nowhere direction = iota
	toHere
	toOld
)

// Side holds a queue's counts at one broker.
type Side struct {
	Ready int
	// Consumers leaves out the bridge's own consumer.
	Consumers int
}

// situation holds all that the rule knows about one queue.
type situation struct {
	mode      Mode
	old, here Side
	ordered   bool
	single    bool // the queue has a single active consumer
	expiring  bool // the queue or its messages may expire before the next sweep
	current   direction
	busy      bool      // messages are in flight
	recent    direction // the direction of the last message, if it passed within Timing.Turn
	workers   int       // the number of workers in the vhost
}

// wanted returns the direction in which the queue's messages should pass now.
func (s *situation) wanted() direction {
	switch {
	case s.mode == DrainForward && (s.old.Ready > 0 || (s.busy && s.current == toHere)):
		return toHere
	case s.mode == DrainBack && (s.here.Ready > 0 || (s.busy && s.current == toOld)):
		return toOld
	case s.mode.drains():
		return nowhere
	case s.wantsToHere() && s.recent != toOld:
		return toHere
	case s.wantsToOld() && s.recent != toHere:
		return toOld
	}
	return nowhere
}

// wantsToHere reports whether a worker should wait for demand in this cluster.
func (s *situation) wantsToHere() bool {
	if s.here.Consumers == 0 || (s.ordered && s.mode == Back) {
		return false
	}
	if s.old.Consumers > 0 {
		// Consumers on both sides would work at the same time, which these queues must not allow.
		return !s.single && !s.ordered && (s.old.Ready > 0 || s.current == toHere)
	}
	// A consumer on an empty queue spares the next message the wait for a sweep, but takes a channel.
	return s.old.Ready > 0 || s.current == toHere || s.workers < maxPumps/2 || (s.expiring && s.workers < maxPumps)
}

func (s *situation) wantsToOld() bool {
	if s.here.Consumers > 0 || s.old.Consumers == 0 || s.old.Ready > 0 || (s.ordered && s.mode == Forward) {
		return false
	}
	return s.here.Ready > 0 || s.current == toOld || (s.expiring && s.workers < maxPumps)
}
