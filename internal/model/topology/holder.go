package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// ifHolder wraps an op, and applies it only while an MQTT session has the given holder. The holder is the id of the
// connection that owns the session. When a client reconnects, an op of its old connection may still be on its way.
// The new connection has a new id, so the late op is refused.
type ifHolder struct {
	vhost, client string
	holder        uint64
	then          op
	retains       bool // the wrapped op stores or deletes a retained message
}

// AppendIfHolder begins a conditional op. The caller completes it with AppendRetain, AppendBind, AppendUnbind
// or an op of retained_tickets.go. The result is InUse unless the session exists and has that holder.
func AppendIfHolder(dst []byte, vhost, client string, holder uint64) []byte {
	return binary.AppendUvarint(varint.AppendTexts(append(dst, byte(opIfHolder)), vhost, client), holder)
}

func parseIfHolder(r *varint.Reader) op {
	o := ifHolder{vhost: r.Text(), client: r.Text(), holder: r.Uvarint()}
	switch code := opCode(r.Byte()); code {
	case opRetain, opBind, opUnbind:
		o.then = parseOp(code, r)
		o.retains = code == opRetain
	case opBeginTicket, opEndTicket:
		o.then = parseTicket(code, o.vhost, o.holder, r)
	case opWithdrawRetained:
		o.then = parseWithdrawRetained(o.vhost, r)
	default:
		r.Fail("an op can't depend on a session's holder")
	}
	return o
}

func (o ifHolder) apply(s *State, fx *Effects) OpResult {
	if session := s.mqtt.Of(o.vhost).Session(o.client); session == nil || session.ID != o.holder {
		return OpResult{Code: InUse, Name: o.client}
	}
	if c, is := o.then.(changeMQTT); is && o.retains {
		d := s.mqtt.Of(c.vhost)
		// The writers of one retained topic must route their messages in the order in which they retained them. So
		// put this writer's ticket in the topic's line. The ticket also remembers the message that is being
		// replaced, so that the writer can put it back if the publish is refused.
		d.Tickets().Join(o.holder, c.retained.Key, d.RetainedAt(c.retained.Key))
	}
	return s.carryOut(o.then, fx)
}
