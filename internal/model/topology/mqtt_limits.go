package topology

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Every broker keeps MQTT's retained messages, sessions and sessions' queues in memory, so each of the three has a
// limit in bytes. This file refuses the ops that would exceed one.
//
// All replicas must refuse the same ops, so they must compute the same sizes for sessions, retained messages,
// queues and bindings. A change of that computation needs a new format level.

// Several brokers could exceed a limit together, because none sees the others' uncommitted submissions. So the state
// machine checks the limits. It can't read them from a setting, which may differ between brokers. Each submission
// therefore carries its limits:
//
//	opMQTTLimits | retained | sessions | queues

// AppendMQTTLimits sets the limits of a whole submission. This op may stand anywhere in the submission, and has no
// result. The first op that would exceed a limit has the result Full. The rest of the submission is skipped, and
// has no results.
func AppendMQTTLimits(dst []byte, l mqttstate.Limits) []byte {
	dst = append(dst, byte(opMQTTLimits))
	for _, limit := range []int64{l.Retained, l.Sessions, l.Queues} {
		dst = binary.AppendUvarint(dst, uint64(limit))
	}
	return dst
}

func parseMQTTLimits(r *varint.Reader) mqttstate.Limits {
	return mqttstate.Limits{Retained: int64(r.Uvarint()), Sessions: int64(r.Uvarint()), Queues: int64(r.Uvarint())}
}

// limitedOp is an op that can grow MQTT's state.
type limitedOp interface {
	// checkLimits returns Full if the op would exceed a limit. It returns OK for an op that fails anyway.
	checkLimits(*State, mqttstate.Limits) OpResult
}

// checkLimits returns Full if the op would exceed l. A submission without limits has the zero value for l.
func (s *State) checkLimits(o op, l mqttstate.Limits) OpResult {
	if limited, is := o.(limitedOp); is && l != (mqttstate.Limits{}) {
		return limited.checkLimits(s, l)
	}
	return OpResult{}
}

func checkFits(what string, used, growth, limit int64) OpResult {
	if mqttstate.Fits(used, growth, limit) {
		return OpResult{}
	}
	return OpResult{Code: Full, Name: fmt.Sprintf("the %s have reached their limit of %d bytes", what, limit)}
}

// CheckRetainedLimit returns Full unless the retained messages may grow by the given bytes. O(vhosts).
func (m *MQTT) CheckRetainedLimit(growth int64, l mqttstate.Limits) OpResult {
	return checkFits("retained messages", m.Usage().RetainedBytes, growth, l.Retained)
}

// CheckSessionLimit returns Full unless the sessions of one kind, persistent or clean, may grow by the given bytes.
// Each kind is counted separately against l.Sessions. O(vhosts).
func (m *MQTT) CheckSessionLimit(persistent bool, growth int64, l mqttstate.Limits) OpResult {
	what := "clean MQTT sessions"
	if persistent {
		what = "persistent MQTT sessions"
	}
	return checkFits(what, m.Usage().BytesOf(persistent), growth, l.Sessions)
}

// CheckSessionQueuesLimit returns Full unless the sessions' queues may grow by the given bytes. O(vhosts).
func (m *MQTT) CheckSessionQueuesLimit(growth, limit int64) OpResult {
	return checkFits("queues of MQTT sessions", m.SessionQueuesSize(), growth, limit)
}

func isSessionQueue(name string) bool { return strings.HasPrefix(name, mqttstate.QueuePrefix) }

// limitOfQueue returns the limit for a session's queue and its bindings. The queue of a shared subscription may
// exceed the limit by a quarter, the reserve. So a clean session can still make a shared subscription when
// persistent sessions have used up the limit.
func limitOfQueue(name string, l mqttstate.Limits) int64 {
	if mqttstate.IsSharedQueue(name) {
		return mqttstate.WithReserve(l.Queues)
	}
	return l.Queues
}

func (o changeMQTT) checkLimits(s *State, l mqttstate.Limits) OpResult {
	d := s.mqtt.byVhost[o.vhost]
	switch {
	case d == nil: // The vhost is gone, so the op fails anyway.
	case o.session != nil:
		persistent, growth := d.SessionGrowth(o.session)
		return s.mqtt.CheckSessionLimit(persistent, growth, l)
	case o.retained != nil:
		return s.mqtt.CheckRetainedLimit(d.RetainedGrowth(o.retained), l)
	}
	return OpResult{}
}

// checkLimits checks o.then, the op that ifHolder wraps. That op is applied only if the connection o.holder still
// owns the MQTT session. session.ID is the id of the owning connection.
func (o ifHolder) checkLimits(s *State, l mqttstate.Limits) OpResult {
	if session := s.mqtt.Of(o.vhost).Session(o.client); session != nil && session.ID == o.holder {
		return s.checkLimits(o.then, l)
	}
	return OpResult{}
}

func (o declareQueue) checkLimits(s *State, l mqttstate.Limits) OpResult {
	q := o.queue
	h := s.vhosts[q.Vhost]
	if h == nil || !isSessionQueue(q.Name) || h.queues[q.Name] != nil {
		return OpResult{}
	}
	return s.mqtt.CheckSessionQueuesLimit(q.size(), limitOfQueue(q.Name, l))
}

func (o bind) checkLimits(s *State, l mqttstate.Limits) OpResult {
	h := s.vhosts[o.binding.Vhost]
	if h == nil || o.binding.ToExchange || !isSessionQueue(o.binding.Destination) {
		return OpResult{}
	}
	b, r := h.resolve(&o.binding)
	if r.Code != OK || b.source.out[b.identity()] != nil { // The op fails, or the binding exists already.
		return OpResult{}
	}
	return s.mqtt.CheckSessionQueuesLimit(b.size(), limitOfQueue(b.queue.Name, l))
}
