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

// TopicKeys says how MQTT's topics become routing keys. It holds for the whole cluster: if brokers could differ, the
// messages of one would miss the bindings of another.
type TopicKeys struct {
	Form     mqttstate.KeyForm
	Exchange string // MQTT's exchange, whose topic permissions follow the form
	// Changed says until when queues may have got keys of another form, in Unix milliseconds; 0 for never.
	Changed int64
}

// TopicKeys returns the cluster's choice.
func (s *State) TopicKeys() TopicKeys { return s.topicKeys }

// AppendSetTopicKeys changes the form, and converts all retained messages and the bindings of all subscriptions. It
// takes each session from its holder, so that no late op can have a key of the old form. The op does all that at
// once, so no message is routed in between. O(sessions + retained messages).
//
// The result is Refused, with a topic as its name, if a retained message or a subscription would be lost.
func AppendSetTopicKeys(dst []byte, k TopicKeys) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opSetTopicKeys), byte(k.Form)), k.Exchange), uint64(k.Changed))
}

// AppendRebindSessions converts the bindings of restored sessions to the cluster's form. now is in Unix milliseconds.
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
	if o.Form != s.topicKeys.Form {
		plans, obstacle := s.planRekeying(o.Form)
		if obstacle != "" {
			return OpResult{Code: Refused, Name: obstacle}
		}
		for _, p := range plans {
			p.rebind(s, fx)
			p.rekeyRetained()
			p.disconnect(o.Changed, fx)
		}
	}
	s.topicKeys = TopicKeys(o)
	s.access++
	fx.MQTTChanged = true
	return OpResult{}
}

type rebindSessions struct{ now int64 }

func (o rebindSessions) apply(s *State, fx *Effects) OpResult {
	plans, obstacle := s.planRekeying(s.topicKeys.Form)
	if obstacle != "" {
		return OpResult{Code: Refused, Name: obstacle}
	}
	for _, p := range plans {
		p.rebind(s, fx)
	}
	s.topicKeys.Changed = o.now // A backup doesn't say which form the keys of its messages have.
	return OpResult{}
}

// rekeying holds the changes that bring one vhost to a form.
type rekeying struct {
	vhost             *vhost
	sessions          []*mqttstate.Session
	added, removed    []Binding
	retained, rekeyed []*mqttstate.Retained
}

// planRekeying changes nothing. The obstacle is a topic or a filter that has no key of its own in the form.
func (s *State) planRekeying(form mqttstate.KeyForm) (plans []*rekeying, obstacle string) {
	for _, name := range slices.Sorted(maps.Keys(s.vhosts)) {
		h := s.vhosts[name]
		p := &rekeying{vhost: h, retained: slices.Collect(h.devices.Retained("#"))}
		p.sessions = base.Sorted(h.devices.Sessions(), func(a, b *mqttstate.Session) int { return strings.Compare(a.Client, b.Client) })
		p.rekeyed, obstacle = form.Rekey(p.retained)
		for _, session := range p.sessions {
			obstacle = cmp.Or(obstacle, p.planSession(s, session, form))
		}
		if obstacle != "" {
			return nil, obstacle
		}
		plans = append(plans, p)
	}
	return plans, ""
}

func (p *rekeying) planSession(s *State, session *mqttstate.Session, form mqttstate.KeyForm) (obstacle string) {
	type route struct{ queue, key string }
	needed, successors, queues := map[route]bool{}, map[route][]string{}, map[string]bool{}
	own, _ := s.SessionQueues(p.vhost.Name, session.Client)
	for queue, filter := range session.BoundFilters(own) {
		key := form.Key(filter)
		if len(key) > mqttstate.MaxKey {
			return filter
		}
		needed[route{queue, key}] = true
		for other := range mqttstate.KeyForms {
			if old := (route{queue, other.Key(filter)}); old.key != key {
				successors[old] = append(successors[old], key)
				queues[queue] = true
			}
		}
	}
	for _, queue := range slices.Sorted(maps.Keys(queues)) {
		for _, b := range s.BindingsToQueue(p.vhost.Name, queue) {
			old := route{queue, b.RoutingKey}
			if len(successors[old]) > 0 && !needed[old] { // The filters a.b and a/b may have shared the binding.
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

// rebind adds first, because an exchange may be deleted with its last binding.
func (p *rekeying) rebind(s *State, fx *Effects) {
	for _, b := range p.added {
		s.carryOut(bind{b}, fx)
	}
	for _, b := range p.removed {
		s.carryOut(unbind{b}, fx)
	}
}

// rekeyRetained deletes first, because one message's old key may be another's new key.
func (p *rekeying) rekeyRetained() {
	var moved []*mqttstate.Retained
	for i, old := range p.retained {
		if p.rekeyed[i] != old {
			p.vhost.devices.Retain(&mqttstate.Retained{Key: old.Key})
			moved = append(moved, p.rekeyed[i])
		}
	}
	for _, m := range moved {
		p.vhost.devices.Retain(m)
	}
}

func (p *rekeying) disconnect(now int64, fx *Effects) {
	for _, old := range p.sessions {
		if old.Broker == "" {
			continue
		}
		c := mqttstate.Change{IfHolder: old.ID, Parts: mqttstate.HolderPart}
		c.Client = old.Client
		c.Holder = mqttstate.Holder{ID: max(old.ID+1, 1), Expiry: old.Expiry, Left: cmp.Or(old.Left, now)} // as random as the old id
		p.vhost.devices.Apply(&c)
		fx.FormerHolders = append(fx.FormerHolders, old.ID)
	}
}
