package topology

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// MQTT owns the MQTT sessions and retained messages of all vhosts, and the rule by which topics become routing keys.
//
// A session's holder is an id, normally of the connection that owns the session. Each change of a session names the
// holder that it expects (IfHolder), so a late change from a replaced connection fails.
type MQTT struct {
	byVhost   map[string]*mqttstate.State // Invariant: it has an entry for each vhost, and no others.
	topicKeys TopicKeys
	// retainedFlags are added to the form for the keys of retained messages: LiteralDots from retainedDotsLevel on.
	retainedFlags mqttstate.KeyForm
	vhosts        vhosts // only read, for the sessions' queues and bindings
}

// MQTT returns MQTT's part of the state.
func (s *State) MQTT() *MQTT { return &s.mqtt }

// Of returns a vhost's sessions and retained messages. The caller must not change them.
func (m *MQTT) Of(vhost string) *mqttstate.State {
	if d := m.byVhost[vhost]; d != nil {
		return d
	}
	return new(mqttstate.State)
}

// All yields the sessions and retained messages of each vhost, in no order.
func (m *MQTT) All() iter.Seq2[string, *mqttstate.State] { return maps.All(m.byVhost) }

// Usage sums the usage of all vhosts. O(vhosts).
func (m *MQTT) Usage() (sum mqttstate.Usage) {
	for _, d := range m.All() {
		sum.Add(d.Usage())
	}
	return sum
}

// changeMQTT is an op that changes one vhost's MQTT sessions or retained messages. It changes no route, so
// State.carryOut invalidates no cached routes for it.
type changeMQTT struct {
	vhost  string
	change func(*mqttstate.State, *Effects) (applied bool)
	// These are the op's arguments, from which checkLimits computes how much memory the op would add. At most one
	// is set.
	session  *mqttstate.Change
	retained *mqttstate.Retained
}

func (o changeMQTT) apply(s *State, fx *Effects) OpResult {
	d := s.mqtt.byVhost[o.vhost]
	if d == nil {
		return OpResult{Code: NoVhost, Name: o.vhost}
	}
	if o.retained != nil {
		s.mqtt.correctKey(o.retained)
	}
	if !o.change(d, fx) {
		return OpResult{Code: InUse} // The op's condition does not hold.
	}
	fx.MQTTChanged = true
	return OpResult{}
}

func parseMQTTOp(code opCode, r *varint.Reader) op {
	o := changeMQTT{vhost: r.Text()}
	switch code {
	case opChangeSession:
		c := mqttstate.ParseChange(r)
		o.session = &c
		o.change = func(d *mqttstate.State, fx *Effects) bool {
			applied := d.Apply(&c)
			// If the change was applied, c.IfHolder was the session's holder. Report that holder if it has lost the
			// session, so that its broker closes its connection.
			after := d.Session(c.Client)
			wasHeld := applied && c.IfHolder != 0
			if wasHeld && (after == nil || after.Holder.ID != c.IfHolder) {
				fx.FormerHolders = append(fx.FormerHolders, c.IfHolder)
			}
			return applied
		}
	case opRetain:
		m := mqttstate.ParseRetained(r)
		o.retained = m
		o.change = func(d *mqttstate.State, _ *Effects) bool { d.Retain(m); return true }
	case opDeleteRetained:
		key, version := r.Text(), r.Uvarint()
		o.change = func(d *mqttstate.State, _ *Effects) bool {
			if m := d.RetainedAt(key); m == nil || m.Version() != version {
				return false
			}
			// Retaining an empty message deletes the key's message.
			d.Retain(&mqttstate.Retained{Key: key})
			return true
		}
	default: // opExpireRetained
		now := int64(r.Uvarint())
		o.change = func(d *mqttstate.State, _ *Effects) bool {
			d.Expire(now)
			return true
		}
	}
	return o
}

// AppendChangeSession changes an MQTT session. The result is InUse if the session's holder is not c.IfHolder.
func AppendChangeSession(dst []byte, vhost string, c *mqttstate.Change) []byte {
	return c.Append(varint.AppendBytes(append(dst, byte(opChangeSession)), vhost))
}

// AppendRetain replaces the retained message of m's key, or deletes it if m is empty.
func AppendRetain(dst []byte, vhost string, m *mqttstate.Retained) []byte {
	return m.Append(varint.AppendBytes(append(dst, byte(opRetain)), vhost))
}

// AppendDeleteRetained deletes a retained message. The version is a hash of the message that the caller has seen. If
// the key has another message by now, or none, the result is InUse.
func AppendDeleteRetained(dst []byte, vhost, key string, version uint64) []byte {
	return binary.AppendUvarint(varint.AppendTexts(append(dst, byte(opDeleteRetained)), vhost, key), version)
}

// AppendExpireRetained deletes the retained messages that have expired by the given time, in Unix milliseconds.
func AppendExpireRetained(dst []byte, vhost string, now int64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opExpireRetained)), vhost), uint64(now))
}

// mqttSnapshot holds a vhost's sessions and retained messages for a checkpoint. They can be far larger than the rest
// of the state, so they are encoded later, while the State goes on changing. They are immutable, so pointers suffice.
type mqttSnapshot struct {
	vhost    string
	sessions []*mqttstate.Session
	retained iter.Seq[*mqttstate.Retained]
}

// snapshots returns a snapshot of each vhost, sorted by name.
func (m *MQTT) snapshots() (list []mqttSnapshot) {
	for _, name := range slices.Sorted(maps.Keys(m.byVhost)) {
		d := m.byVhost[name]
		list = append(list, mqttSnapshot{name, slices.Collect(d.Sessions()), d.Retained("#")}) // "#" matches all keys.
	}
	return list
}

func (d *mqttSnapshot) checkpoint(w *checkpointWriter) {
	byClient := func(a, b *mqttstate.Session) int { return strings.Compare(a.Client, b.Client) }
	for _, s := range slices.SortedFunc(slices.Values(d.sessions), byClient) {
		// A session is stored as the change that creates it. Parts selects the fields that are encoded.
		c := mqttstate.Change{Parts: mqttstate.AllParts, Session: *s}
		if s.Login == (mqttstate.Login{}) { // Empty parts are left out.
			c.Parts &^= mqttstate.LoginPart
		}
		if s.Departure == "" {
			c.Parts &^= mqttstate.DeparturePart
		}
		w.record(AppendChangeSession(w.op, d.vhost, &c))
	}
	for m := range d.retained {
		w.record(AppendRetain(w.op, d.vhost, m))
	}
}
