package mqttstate

// Limits bounds the memory of MQTT's state, summed over all vhosts, in bytes. 0 means no limit. The limits are
// independent: reaching one of them doesn't affect the others.
type Limits struct {
	Retained int64 `json:"retained"`
	// Sessions bounds the persistent sessions, and separately the clean ones.
	Sessions int64 `json:"sessions"`
	// Queues bounds the queues whose names begin with QueuePrefix, with their bindings.
	Queues int64 `json:"queues"`
}

// WithReserve returns a limit raised by a quarter, the reserve. Abandoned persistent sessions can use a limit up, and
// would then lock out active clients. So two cases get the raised limit, which new persistent sessions don't get:
//
//   - A client reconnects to its persistent session, which grows because the client stores its will again.
//   - A clean session needs the queue of a shared subscription.
func WithReserve(limit int64) int64 { return limit + limit/4 }

// Fits reports whether the used bytes may grow by the given amount. A change that adds nothing always fits, even if
// the used bytes already exceed the limit.
func Fits(used, growth, limit int64) bool { return growth <= 0 || limit == 0 || used+growth <= limit }

// IsPersistent reports whether the session outlasts its connection.
func (h *Holder) IsPersistent() bool { return h.Expiry > 0 }

// BytesOf returns the memory of the persistent sessions, or of the clean ones.
func (u Usage) BytesOf(persistent bool) int64 {
	if persistent {
		return u.PersistentBytes
	}
	return u.SessionBytes - u.PersistentBytes
}

// SessionGrowth reports whether the session is persistent after a change, and by how many bytes the change would grow
// the total of the sessions of that kind, persistent or clean. A session that changes its kind counts with its whole
// size. Session.Flights, the state of the unfinished QoS 2 handshakes, is left out. Otherwise a limit could refuse a
// step of a handshake that has begun, and that handshake could not end.
func (s *State) SessionGrowth(c *Change) (persistent bool, growth int64) {
	old := s.sessions[c.Client]
	next, applies := c.resultOn(old)
	if !applies || next == nil {
		return false, 0
	}
	growth = next.Size() - int64(len(next.Flights))
	if old != nil && old.IsPersistent() == next.IsPersistent() {
		growth -= old.Size() - int64(len(old.Flights))
	}
	return next.IsPersistent(), growth
}

// RetainedGrowth returns by how many bytes the retained messages would grow if m replaced the message of its key.
func (s *State) RetainedGrowth(m *Retained) int64 { return m.Size() - s.RetainedAt(m.Key).Size() }
