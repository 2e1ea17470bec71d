// Package mqttstate holds what all brokers know about the MQTT clients of one vhost: their sessions, and
// the retained messages. State is a pure state machine. It shares the log of the topology's group, because
// every broker has a copy of that group, but its changes touch no route and no version of the topology.
//
// The state machine knows little of MQTT. Each session has a holder, normally the connection that owns it, and each
// change names the holder that it expects. So once a client has reconnected, the late changes of its old connection
// are refused. The changes have these layouts; numbers are uvarints, and texts and bytes have their lengths first:
//
//	Change    client | IfHolder | parts | the parts that are set, in this order:
//	          ID | Broker | Tidying (1 byte) | Expiry | Left,  Will | WillDelay,  Subscriptions,  Flights,
//	          User | Address,  Departure
//	Retained  Key | Expires | Message
package mqttstate

import (
	"bytes"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Holder says who may change a session.
type Holder struct {
	ID      uint64 // random and never 0; it changes whenever a connection takes or leaves the session
	Broker  string // the broker of the holder; "" while the session waits for its client
	Tidying bool   // the holder is no connection but the steward, which publishes the will or ends the session
	Expiry  uint32 // the seconds for which the session outlasts its connection
	Left    int64  // when the last connection ended, in Unix milliseconds; 0 while it lasts
}

// IsAwaySince reports whether the session waits for its client, and that client left at or before the given time, in
// Unix milliseconds.
func (h *Holder) IsAwaySince(when int64) bool { return h.Broker == "" && h.Left <= when }

// Session is the session of one client id. It is immutable. The MQTT server owns the formats of the bytes.
type Session struct {
	Client string
	Holder
	Will          []byte
	WillDelay     uint32 // in seconds
	Subscriptions []byte
	Flights       []byte // the state of the unfinished QoS 2 handshakes
	Login
	// Departure says why the latest connection has ended, if that is known. Size leaves it out, so that a memory
	// limit never refuses the change that records the end of a connection.
	Departure string
}

// Login describes a session's latest connection, for operators. It is zero if that connection began while the cluster
// was below format level 5, or if the session comes from a backup.
type Login struct {
	User    string
	Address string // the client's IP address
}

// Parts is a set of a session's parts.
type Parts uint8

// The parts of a session. A Change without parts deletes the session.
const (
	HolderPart Parts = 1 << iota
	WillPart
	SubscriptionsPart
	FlightsPart
	LoginPart
	DeparturePart // from format level 6 on
	AllParts      = 1<<iota - 1
)

// Change sets some parts of a session.
type Change struct {
	IfHolder uint64 // the Holder.ID that the session must have; 0 if it must not exist
	Parts    Parts
	Session
}

// Append appends the encoded change.
func (c *Change) Append(dst []byte) []byte {
	number := binary.AppendUvarint
	dst = append(number(varint.AppendBytes(dst, c.Client), c.IfHolder), byte(c.Parts))
	if c.Parts&HolderPart != 0 {
		dst = varint.AppendFlags(varint.AppendBytes(number(dst, c.ID), c.Broker), c.Tidying)
		dst = number(number(dst, uint64(c.Expiry)), uint64(c.Left))
	}
	if c.Parts&WillPart != 0 {
		dst = number(varint.AppendBytes(dst, c.Will), uint64(c.WillDelay))
	}
	if c.Parts&SubscriptionsPart != 0 {
		dst = varint.AppendBytes(dst, c.Subscriptions)
	}
	if c.Parts&FlightsPart != 0 {
		dst = varint.AppendBytes(dst, c.Flights)
	}
	if c.Parts&LoginPart != 0 {
		dst = varint.AppendBytes(varint.AppendBytes(dst, c.User), c.Address)
	}
	if c.Parts&DeparturePart != 0 {
		dst = varint.AppendBytes(dst, c.Departure)
	}
	return dst
}

// ParseChange decodes a change. It keeps nothing of the input.
func ParseChange(r *varint.Reader) (c Change) {
	c.Client, c.IfHolder, c.Parts = r.Text(), r.Uvarint(), Parts(r.AtMost(AllParts))
	if c.Parts&HolderPart != 0 {
		c.ID, c.Broker = r.Uvarint(), r.Text()
		r.Flags(&c.Tidying)
		c.Expiry, c.Left = uint32(r.Uvarint()), int64(r.Uvarint())
	}
	if c.Parts&WillPart != 0 {
		c.Will, c.WillDelay = bytes.Clone(r.Bytes()), uint32(r.Uvarint())
	}
	if c.Parts&SubscriptionsPart != 0 {
		c.Subscriptions = bytes.Clone(r.Bytes())
	}
	if c.Parts&FlightsPart != 0 {
		c.Flights = bytes.Clone(r.Bytes())
	}
	if c.Parts&LoginPart != 0 {
		c.User, c.Address = r.Text(), r.Text()
	}
	if c.Parts&DeparturePart != 0 {
		c.Departure = r.Text()
	}
	return c
}

// Retained is the retained message of a routing key. It is immutable.
type Retained struct {
	Key     string
	Expires int64  // in Unix milliseconds; 0 for never
	Message []byte // empty to delete the key's message
}

// Append appends the encoded message.
func (m *Retained) Append(dst []byte) []byte {
	return varint.AppendBytes(binary.AppendUvarint(varint.AppendBytes(dst, m.Key), uint64(m.Expires)), m.Message)
}

// ParseRetained decodes a message. It keeps nothing of the input.
func ParseRetained(r *varint.Reader) *Retained {
	return &Retained{Key: r.Text(), Expires: int64(r.Uvarint()), Message: bytes.Clone(r.Bytes())}
}

// Usage counts sessions and retained messages, with estimates of their memory in bytes.
type Usage struct {
	Sessions, SessionBytes  int64
	PersistentBytes         int64 // the persistent sessions' part of SessionBytes
	Retained, RetainedBytes int64
}

// Add adds other counts to u.
func (u *Usage) Add(more Usage) {
	u.Sessions += more.Sessions
	u.SessionBytes += more.SessionBytes
	u.PersistentBytes += more.PersistentBytes
	u.Retained += more.Retained
	u.RetainedBytes += more.RetainedBytes
}

// count adds a session if the step is 1, and removes it if the step is -1.
func (u *Usage) count(s *Session, step int64) {
	u.Sessions += step
	u.SessionBytes += step * s.Size()
	if s.IsPersistent() {
		u.PersistentBytes += step * s.Size()
	}
}

// These are the bytes that a session and a retained message take beside their texts. They decide which ops a limit
// refuses, and all replicas must refuse the same ops. So changing them needs a new format level.
const sessionSize, retainedSize = 256, 128

// Size estimates the session's memory, in bytes.
func (s *Session) Size() int64 {
	return int64(sessionSize + len(s.Client) + len(s.Will) + len(s.Subscriptions) + len(s.Flights) + len(s.User) + len(s.Address))
}

// Size estimates the message's memory, in bytes. m may be nil.
func (m *Retained) Size() int64 {
	if m == nil || len(m.Message) == 0 {
		return 0
	}
	return int64(retainedSize + len(m.Key) + len(m.Message))
}

// State holds a vhost's sessions and retained messages. The zero value is empty.
type State struct {
	sessions map[string]*Session
	queues   queueIndex
	retained retainedList
	tickets  Tickets
	usage    Usage
}

// Usage returns the state's counts.
func (s *State) Usage() Usage { return s.usage }

// Session returns a client's session, or nil.
func (s *State) Session(client string) *Session { return s.sessions[client] }

// Sessions returns all sessions, in no order.
func (s *State) Sessions() iter.Seq[*Session] { return maps.Values(s.sessions) }

// resultOn returns the session that results from applying the change to old. For both sessions, nil means that none
// exists. applies is false if old doesn't have the holder that the change expects.
func (c *Change) resultOn(old *Session) (result *Session, applies bool) {
	next := Session{Client: c.Client}
	if old != nil {
		next = *old
	}
	if next.ID != c.IfHolder {
		return nil, false
	}
	if c.Parts&HolderPart != 0 {
		next.Holder = c.Holder
	}
	if c.Parts&WillPart != 0 {
		next.Will, next.WillDelay = c.Will, c.WillDelay
	}
	if c.Parts&SubscriptionsPart != 0 {
		next.Subscriptions = c.Subscriptions
	}
	if c.Parts&FlightsPart != 0 {
		next.Flights = c.Flights
	}
	if c.Parts&LoginPart != 0 {
		next.Login = c.Login
	}
	if c.Parts&DeparturePart != 0 {
		next.Departure = c.Departure
	} else if next.Left == 0 { // The client is connected, so an earlier reason for leaving is outdated.
		next.Departure = ""
	}
	// A change without parts deletes the session, and no session exists without a holder.
	if c.Parts == 0 || next.ID == 0 {
		return nil, true
	}
	return &next, true
}

// Apply applies a change, unless the session has another holder.
func (s *State) Apply(c *Change) (applied bool) {
	old := s.sessions[c.Client]
	next, applies := c.resultOn(old)
	if !applies {
		return false
	}
	if old != nil {
		s.usage.count(old, -1)
		delete(s.sessions, c.Client)
	}
	if next != nil {
		s.usage.count(next, 1)
		base.Put(&s.sessions, next.Client, next)
	}
	if next == nil || next.ID != c.IfHolder { // The holder has lost the session, so its tickets end.
		s.tickets.forget(c.IfHolder)
	}
	s.queues.replace(old, next)
	return true
}

// RetainedAt returns the retained message of a key, or nil.
func (s *State) RetainedAt(key string) *Retained { return s.retained.get(key) }

// Retained returns the retained messages whose keys a pattern matches. Dots separate the words of a key, and the keys
// are sorted word by word. In the pattern, "*" stands for one word, and a final "#" for any number. The result is a
// snapshot, which any goroutine may read while the state changes. Taking it copies at most one slice header for each
// page of the list, and a page holds up to 128 messages.
func (s *State) Retained(pattern string) iter.Seq[*Retained] {
	words := strings.Split(pattern, ".")
	snapshot := s.retained.snapshot(words)
	return func(yield func(*Retained) bool) { snapshot.visit(words, yield) }
}

// Retain replaces or deletes the retained message of a key.
func (s *State) Retain(m *Retained) {
	if old := s.RetainedAt(m.Key); old != nil {
		s.usage.Add(Usage{Retained: -1, RetainedBytes: -old.Size()})
	}
	if len(m.Message) == 0 {
		s.retained.delete(m.Key)
		return
	}
	s.retained.put(m)
	s.usage.Add(Usage{Retained: 1, RetainedBytes: m.Size()})
}

// HasExpired reports whether the message has expired by the given time, in Unix milliseconds.
func (m *Retained) HasExpired(now int64) bool { return m.Expires != 0 && m.Expires <= now }

// Expire deletes the retained messages that have expired by the given time. O(retained messages).
func (s *State) Expire(now int64) {
	hasExpired := func(m *Retained) bool { return m.HasExpired(now) }
	// The list is split into pages, which snapshots share. So replace a page instead of changing it.
	for i, page := range s.retained {
		if !slices.ContainsFunc(page, hasExpired) {
			continue
		}
		var kept []*Retained
		for _, m := range page {
			if hasExpired(m) {
				s.usage.Add(Usage{Retained: -1, RetainedBytes: -m.Size()})
			} else {
				kept = append(kept, m)
			}
		}
		s.retained[i] = kept
	}
	s.retained = slices.DeleteFunc(s.retained, func(page []*Retained) bool { return len(page) == 0 })
}
