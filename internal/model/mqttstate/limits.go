package mqttstate

// Limits bounds the memory of MQTT's state of all vhosts, in bytes. 0 means no limit. No kind takes room from another.
type Limits struct {
	Retained int64 `json:"retained"`
	// Sessions bounds the persistent sessions, and separately the clean ones.
	Sessions int64 `json:"sessions"`
	// Queues bounds the queues whose names begin with QueuePrefix, with their bindings.
	Queues int64 `json:"queues"`
}

// WithReserve returns a limit with its reserve. New persistent sessions can't use the reserve, so those that nobody
// uses don't lock out a client that returns with a will, or a clean session that shares a subscription.
func WithReserve(limit int64) int64 { return limit + limit/4 }

// Fits reports whether the used bytes may grow. Bytes above the limit may stay, or shrink.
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

// SessionGrowth returns the kind of the session that a change would leave, and by how many bytes that kind would
// grow. Flights don't count, because an exchange of QoS 2 that has begun must be able to end.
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

// RetainedGrowth returns by how many bytes a message would grow the retained ones.
func (s *State) RetainedGrowth(m *Retained) int64 { return m.Size() - s.RetainedAt(m.Key).Size() }
