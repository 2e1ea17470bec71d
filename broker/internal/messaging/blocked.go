package messaging

// BlockState says how an alarm affects a client. The HTTP API shows these values.
type BlockState string

// A client is Blocking during an alarm until it publishes, and Blocked from then until the alarm ends. Its publishes
// before the alarm don't count, so a worker that only consumes meanwhile can drain the backlog.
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
	if reason == "" { // The next alarm begins with unused allowances: see Passage.
		for kind := range passages {
			s.passed[kind].Store(0)
		}
	}
	for _, c := range r.mu.open {
		c.alarm.block(reason)
	}
}

// SetMemoryAlarm records whether any broker of the cluster is low on memory.
func (s *Service) SetMemoryAlarm(on bool) { s.memoryAlarm.Store(on) }

// IsLowOnMemory reports whether any broker has a memory alarm, or this one is close to one. The callers then
// disconnect subscribers that have stopped reading.
func (s *Service) IsLowOnMemory() bool {
	return s.memoryAlarm.Load() || (s.config.IsNearWatermark != nil && s.config.IsNearWatermark())
}

// Passage is a kind of message that the broker accepts during an alarm, because the message can't wait for the
// alarm's end. Each kind has an allowance: the bytes of that kind that the broker accepts from all clients during
// one alarm.
type Passage uint8

// These are the kinds. The last constant, passages, is their number.
const (
	// LatePublishes are read while their connection closes, and would be lost if they waited: see
	// Channel.TakesLatePublishes.
	LatePublishes Passage = iota
	// Wills are the messages that the broker publishes for MQTT clients that have vanished.
	Wills
	// WithinWindows are the messages that a client of AMQP 1.0 may still send, because the broker's flow control had
	// allowed them before the alarm.
	WithinWindows
	passages
)

// allowance returns how many bytes of a kind the broker accepts during one alarm. It has a fixed upper bound however
// large the memory is, because the alarm may be about the disk.
func (s *Service) allowance(kind Passage) int64 {
	if kind == WithinWindows {
		return min(32<<20, s.held.Unfinished.Limit/2)
	}
	return 4 << 20
}

// AcceptDespiteAlarm reports whether the broker accepts a message of the given kind and size in bytes. Without an
// alarm, the result is always true. During an alarm, it counts the message against its kind's allowance, and returns
// false once that allowance is exceeded.
func (c *Connection) AcceptDespiteAlarm(kind Passage, size int) bool {
	const overhead = 64 // A message takes memory even without a body.
	s := c.service
	return c.BlockState() == NoAlarm || s.passed[kind].Add(int64(size+overhead)) <= s.allowance(kind)
}

// IsBlocking reports whether the client's next publish would block it. It takes no lock.
func (c *Connection) IsBlocking() bool { return c.alarm.blocking.Load() }

// ExpectPublish says that the reader's next input is a publish, or a piece of one. During an alarm, the reader then
// waits in its next call of Connection.Pause.
func (c *Connection) ExpectPublish() { c.alarm.expectPublish() }

// BlockAtEachAlarm makes each alarm block the client at once, even if the client publishes nothing. It serves a
// protocol that stops publishers with its own flow control, and so must hear of the alarm before the next publish:
// see ReadDuringAlarms.
func (c *Connection) BlockAtEachAlarm() { c.alarm.blockAtEachAlarm() }

// HoldsPublishes reports whether Commit would publish messages. An alarm then blocks the commit like a publish.
func (ch *Channel) HoldsPublishes() bool {
	return ch.transactions.open != nil && ch.transactions.open.bytes > 0
}

// WhileBlocked sets a function that Pause calls every watchInterval while an alarm blocks the client. A WebSocket
// uses it to notice the client's close while nothing else is read. REQUIRES: the reader has not paused yet.
func (c *Connection) WhileBlocked(look func()) { c.stalls.look.Store(&look) }
