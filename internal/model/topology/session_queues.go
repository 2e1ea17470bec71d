package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// SessionQueues returns the names of an MQTT session's two queues: one for QoS 0, and one for QoS 1 and 2. The
// queues need not exist.
//
// The names are derived from the client id. Release 0.4.0 removed CR and LF from them, so the client "a\nb" got the
// queues of the client "ab". A session from that release keeps these borrowed queues until it ends. Meanwhile the
// client "ab" can have no queues, and ok is false for that client.
func (m *MQTT) SessionQueues(vhost, client string) (names [2]string, ok bool) {
	plain := StripName(client) // the id without CR and LF
	switch borrower := m.borrowerOf(vhost, plain); {
	case borrower != "" && client == borrower:
		return mqttstate.SessionQueues(plain), true
	case borrower != "" && client == plain:
		return names, false
	}
	return mqttstate.SessionQueues(client), true
}

// borrowerOf returns the id of the session that uses the given client's queues, or "". Such a session dates from
// release 0.4.0, and its id differs from the client's only by CR or LF (a lookalike).
//
// No record names the borrower, so it is inferred. For example, the queues of "ab" exist, but "ab" has no session.
// The lookalike "a\nb" has a subscription that is not shared, so it must have queues. If no queues are named after
// "a\nb", it must be using those of "ab".
func (m *MQTT) borrowerOf(vhost, client string) string {
	hasQueues := func(client string) bool { return len(m.QueuesNamed(vhost, mqttstate.SessionQueues(client))) > 0 }
	d := m.Of(vhost)
	if len(d.Lookalikes(client)) == 0 || d.Session(client) != nil || !hasQueues(client) {
		return ""
	}
	for _, other := range d.Lookalikes(client) {
		if d.Session(other).HasOwnSubscription() && !hasQueues(other) {
			return other
		}
	}
	return ""
}

// QueuesNamed returns those of a session's queues that exist.
func (m *MQTT) QueuesNamed(vhost string, names [2]string) (found []*Queue) {
	for _, name := range names {
		if q := m.vhosts.visibleQueue(vhost, name); q != nil {
			found = append(found, q)
		}
	}
	return found
}

// HasSession reports whether the queue belongs to an existing MQTT session.
func (m *MQTT) HasSession(q *Queue) bool { return m.Of(q.Vhost).HasQueue(q.Name) }

type deleteSharedQueue struct{ deleteQueue }

func (o deleteSharedQueue) apply(s *State, fx *Effects) OpResult {
	// HasQueue is true while any session has the shared subscription.
	if s.mqtt.Of(o.vhost).HasQueue(o.name) {
		return OpResult{Code: InUse, Name: o.name}
	}
	return o.deleteQueue.apply(s, fx)
}

// AppendDeleteSharedQueue deletes the queue of a shared subscription. The result is InUse if a session has the
// subscription by then. A session that joins the subscription saves that fact before it looks for the queue. So a
// late op can't delete a queue that the session has already found.
func AppendDeleteSharedQueue(dst []byte, q *Queue) []byte {
	dst = varint.AppendBytes(varint.AppendBytes(append(dst, byte(opDeleteSharedQueue)), q.Vhost), q.Name)
	return binary.LittleEndian.AppendUint64(dst, uint64(q.ID))
}
