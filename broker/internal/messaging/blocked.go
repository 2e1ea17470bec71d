package messaging

// BlockState says how an alarm affects a client. The HTTP API shows these values.
type BlockState string

// A client is Blocking during an alarm until it publishes, and Blocked from then on.
const (
	NoAlarm  BlockState = "running"
	Blocking BlockState = "blocking"
	Blocked  BlockState = "blocked"
)

// Block makes the connections stop reading from publishers, for the given reason. An empty reason
// unblocks the publishers.
func (s *Service) Block(reason string) {
	r := s.connections
	r.mu.Lock()
	defer r.mu.Unlock() // Keep the lock, so that consecutive alarms reach each connection in order.
	r.mu.blocked = reason
	if reason == "" {
		s.passed[LatePublishes].Store(0)
		s.passed[Wills].Store(0)
	}
	for _, c := range r.mu.open {
		c.outbox.block(reason)
	}
}

// Passage is a kind of messages that can't wait for an alarm's end. Each kind has an allowance for one alarm.
type Passage uint8

// These are the passages.
const (
	LatePublishes Passage = iota
	Wills
	passages
)

// allowance is in bytes. It doesn't grow with the memory, because the alarm may be the disk's.
const allowance = 4 << 20

// PassAlarm counts a message of so many bytes against its allowance, and reports whether it fits. Without an alarm
// every message fits.
func (c *Connection) PassAlarm(kind Passage, size int) bool {
	const overhead = 64 // A message takes memory even without a body.
	s := c.service
	return c.BlockState() == NoAlarm || s.passed[kind].Add(int64(size+overhead)) <= allowance
}

// WhileBlocked sets a function that Pause calls every watchInterval while an alarm blocks the client.
// REQUIRES: the reader has not paused yet.
func (c *Connection) WhileBlocked(look func()) { c.stalls.look.Store(&look) }

// clientAlarm is what an alarm means for one client. The outbox's mutex guards it.
type clientAlarm struct {
	reason     string // why publishers are blocked, "" when they are not
	publishing bool   // the client has published, so it can be blocked
	told       bool   // the client was told that it is blocked
	readsOn    bool   // see Connection.ReadDuringAlarms
}

func (a *clientAlarm) state() BlockState {
	switch {
	case a.reason == "":
		return NoAlarm
	case a.publishing:
		return Blocked
	}
	return Blocking
}

func (a *clientAlarm) stopsReader() bool { return a.state() == Blocked && !a.readsOn }
