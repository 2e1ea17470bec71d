package topology

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// An MQTT topic becomes a routing key in one of several forms. By default, the topic a/b.c has the key a.b.c. In
// the form LiteralDots, dots and slashes swap, which gives a.b/c. Bindings and retained messages are stored under
// such keys. So a change of the form must convert them all, which this file calls rekeying.

// TopicKeys says how MQTT's topics become routing keys. It holds for the whole cluster: if brokers could use
// different forms, one broker's messages would not match another broker's bindings.
type TopicKeys struct {
	Form     mqttstate.KeyForm
	Exchange string // the exchange to which MQTT publishes; its topic permissions depend on Form
	// Changed is when the form was last set, or sessions were last restored from a backup, in Unix milliseconds; 0
	// for never. Messages that were queued before that time may have keys of another form.
	Changed int64
}

// hasLiteralDots reports whether the routing keys of the named exchange have the form mqttstate.LiteralDots.
func (k *TopicKeys) hasLiteralDots(exchange string) bool {
	return k.Form&mqttstate.LiteralDots != 0 && exchange == k.Exchange
}

// TopicKeys returns how the cluster turns topics into routing keys.
func (m *MQTT) TopicKeys() TopicKeys { return m.topicKeys }

// RetainedForm returns the form of the keys under which retained messages are stored. No binding sees these keys, so
// each topic can have its own.
func (m *MQTT) RetainedForm() mqttstate.KeyForm { return m.topicKeys.Form | m.retainedFlags }

// correctKey gives a retained message its key in RetainedForm. Its writer may have computed the key just before the
// cluster reached retainedDotsLevel.
func (m *MQTT) correctKey(r *mqttstate.Retained) {
	topic := r.Topic()
	if strings.Contains(topic, ".") && r.Key == m.topicKeys.Form.Key(topic) {
		r.Key = m.RetainedForm().Key(topic)
	}
}

// keepRetainedDots gives each retained topic with a dot a key of its own. No key grows by that, and no two topics get
// the same one, so there is no obstacle. O(retained messages).
func (m *MQTT) keepRetainedDots() {
	m.retainedFlags = mqttstate.LiteralDots
	for _, state := range m.byVhost {
		p := rekeying{state: state, retained: slices.Collect(state.Retained("#"))}
		rekeyed, obstacle := m.RetainedForm().Rekey(p.retained)
		if obstacle == "" {
			p.rekeyed = rekeyed
			p.rekeyRetained()
		}
	}
}

// AppendSetTopicKeys changes the form, and converts all retained messages and the bindings of all subscriptions. It
// also takes each session from its holder, the connection that owns it. Ops of that connection may still be on their
// way with keys of the old form, and are then refused. This op does all that at once, so no message is routed in
// between. O(sessions + retained messages).
//
// The result is Refused, with a topic as its name, if that topic's new key would be too long, or if two retained
// topics would get the same key.
func AppendSetTopicKeys(dst []byte, k TopicKeys) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opSetTopicKeys), byte(k.Form)), k.Exchange), uint64(k.Changed))
}

// AppendRebindSessions converts the bindings of sessions that were restored from a backup to the cluster's form. now
// is in Unix milliseconds.
func AppendRebindSessions(dst []byte, now int64) []byte {
	return binary.AppendUvarint(append(dst, byte(opRebindSessions)), uint64(now))
}

func parseTopicKeysOp(code opCode, r *varint.Reader) op {
	if code == opRebindSessions {
		return rebindSessions{int64(r.Uvarint())}
	}
	const highest = uint64(mqttstate.KeyForms - 1)
	return setTopicKeys{Form: mqttstate.KeyForm(r.AtMost(highest)), Exchange: r.Text(), Changed: int64(r.Uvarint())}
}

type setTopicKeys TopicKeys

func (o setTopicKeys) apply(s *State, fx *Effects) OpResult {
	if o.Form != s.mqtt.topicKeys.Form {
		plans, obstacle := s.mqtt.planRekeying(o.Form)
		if obstacle != "" {
			return OpResult{Code: Refused, Name: obstacle}
		}
		for _, p := range plans {
			p.rebind(s, fx)
			p.rekeyRetained()
			p.disconnect(o.Changed, fx)
		}
	}
	s.mqtt.topicKeys = TopicKeys(o)
	s.access++ // Checks of topic permissions depend on the form, so invalidate the cached checks.
	fx.MQTTChanged = true
	return OpResult{}
}

type rebindSessions struct{ now int64 }

func (o rebindSessions) apply(s *State, fx *Effects) OpResult {
	plans, obstacle := s.mqtt.planRekeying(s.mqtt.topicKeys.Form)
	if obstacle != "" {
		return OpResult{Code: Refused, Name: obstacle}
	}
	for _, p := range plans {
		p.rebind(s, fx)
	}
	s.mqtt.topicKeys.Changed = o.now // A backup doesn't say which form the keys of its messages have.
	return OpResult{}
}

// rekeying holds the changes that bring one vhost to a form.
type rekeying struct {
	vhost          string
	state          *mqttstate.State
	sessions       []*mqttstate.Session
	added, removed []Binding
	// rekeyed[i] is retained[i] with its new key. Both are the same pointer if the key stays.
	retained, rekeyed []*mqttstate.Retained
}

// planRekeying computes the changes that bring each vhost to a form, without making them. If a topic or a filter
// can't be converted, because its key would be too long or two retained topics would share a key, planRekeying
// returns that topic or filter as the obstacle.
func (m *MQTT) planRekeying(form mqttstate.KeyForm) (plans []*rekeying, obstacle string) {
	for _, name := range slices.Sorted(maps.Keys(m.byVhost)) {
		state := m.byVhost[name]
		p := &rekeying{vhost: name, state: state, retained: slices.Collect(state.Retained("#"))}
		p.sessions = base.Sorted(state.Sessions(), func(a, b *mqttstate.Session) int { return strings.Compare(a.Client, b.Client) })
		p.rekeyed, obstacle = (form | m.retainedFlags).Rekey(p.retained)
		for _, session := range p.sessions {
			obstacle = cmp.Or(obstacle, p.planSession(m, session, form))
		}
		if obstacle != "" {
			return nil, obstacle
		}
		plans = append(plans, p)
	}
	return plans, ""
}

// planSession plans the bindings of one session. A binding's key doesn't tell which filter it came from, so the
// function starts from the filters. For example, the filter a/b.c needs the key a.b/c in the form LiteralDots, and
// has the key a.b.c in the default form. For a change to LiteralDots, the first loop notes a.b/c as the successor of
// a.b.c. The second loop replaces each binding that has a successor.
func (p *rekeying) planSession(m *MQTT, session *mqttstate.Session, form mqttstate.KeyForm) (obstacle string) {
	type route struct{ queue, key string }
	needed := map[route]bool{}                         // the bindings that the session needs in the new form
	successors := map[route][]string{}                 // for a binding in another form, the keys that replace it
	queues := map[string]bool{}                        // the queues that may have such a binding
	own, _ := m.SessionQueues(p.vhost, session.Client) // the names of the session's queues, without shared ones
	for queue, filter := range session.BoundFilters(own) {
		key := form.Key(filter)
		if len(key) > mqttstate.MaxKey {
			return filter
		}
		needed[route{queue, key}] = true
		// Try all forms, because the bindings of a restored session may have any of them.
		for other := range mqttstate.KeyForms {
			if old := (route{queue, other.Key(filter)}); old.key != key {
				successors[old] = append(successors[old], key)
				queues[queue] = true
			}
		}
	}
	for _, queue := range slices.Sorted(maps.Keys(queues)) {
		for _, b := range m.vhosts.bindingsTo(p.vhost, queue) {
			old := route{queue, b.RoutingKey}
			// Keep a binding that another filter still needs: the filters a.b and a/b share one in the default
			// form.
			if len(successors[old]) > 0 && !needed[old] {
				p.removed = append(p.removed, b)
			}
			for _, key := range successors[old] {
				b.RoutingKey = key
				p.added = append(p.added, b)
			}
		}
	}
	return ""
}

// rebind replaces the bindings. It adds the new ones first, because an auto-delete exchange is deleted with its
// last binding.
func (p *rekeying) rebind(s *State, fx *Effects) {
	for _, b := range p.added {
		s.carryOut(bind{b}, fx)
	}
	for _, b := range p.removed {
		s.carryOut(unbind{b}, fx)
	}
}

// rekeyRetained moves the retained messages to their new keys. It deletes all old keys first, because one message's
// old key may be another's new key.
func (p *rekeying) rekeyRetained() {
	var moved []*mqttstate.Retained
	for i, old := range p.retained {
		if p.rekeyed[i] != old {
			p.state.Retain(&mqttstate.Retained{Key: old.Key}) // Retaining an empty message deletes the key.
			moved = append(moved, p.rekeyed[i])
		}
	}
	for _, m := range moved {
		p.state.Retain(m)
	}
}

// disconnect takes each connected session from its connection. Session.ID is the id of the holder, and a
// connection's ops apply only while they name that id. So disconnect replaces it with an id that no connection has.
func (p *rekeying) disconnect(now int64, fx *Effects) {
	for _, old := range p.sessions {
		if old.Broker == "" { // The session has no connection.
			continue
		}
		c := mqttstate.Change{IfHolder: old.ID, Parts: mqttstate.HolderPart}
		c.Client = old.Client
		// A holder's id is normally random, and never 0. The state machine has no randomness, so it adds 1 to the
		// old id; max covers an overflow. The new holder has no broker, and Left is the time when the connection
		// ended.
		c.Holder = mqttstate.Holder{ID: max(old.ID+1, 1), Expiry: old.Expiry, Left: cmp.Or(old.Left, now)}
		p.state.Apply(&c)
		fx.FormerHolders = append(fx.FormerHolders, old.ID)
	}
}
