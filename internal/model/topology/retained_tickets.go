package topology

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file has the ops for tickets, which line up the writers of retained messages:
// see mqttstate.Tickets. Each op must follow AppendIfHolder.

// AppendBeginTicket begins a ticket. The holder's following retained messages belong to it.
func AppendBeginTicket(dst []byte, number uint64) []byte {
	return binary.AppendUvarint(append(dst, byte(opBeginTicket)), number)
}

// AppendEndTicket ends a ticket and the holder's earlier ones. A change of the session's holder ends them too.
func AppendEndTicket(dst []byte, number uint64) []byte {
	return binary.AppendUvarint(append(dst, byte(opEndTicket)), number)
}

// AppendWithdrawRetained replaces a refused message by the former one of its key, unless a newer one has replaced it.
func AppendWithdrawRetained(dst []byte, refused, former *mqttstate.Retained) []byte {
	return former.Append(varint.AppendBytes(append(dst, byte(opWithdrawRetained)), digestOf(refused)))
}

func digestOf(m *mqttstate.Retained) string {
	sum := sha256.Sum256(m.Message)
	return string(sum[:])
}

func parseTicket(code opCode, vhost string, holder uint64, r *varint.Reader) op {
	number := r.Uvarint()
	return changeMQTT{vhost: vhost, change: func(d *mqttstate.State, _ *Effects) bool {
		if code == opBeginTicket {
			d.Tickets().Begin(holder, number)
		} else {
			d.Tickets().End(holder, number)
		}
		return true
	}}
}

func parseWithdrawRetained(vhost string, r *varint.Reader) op {
	digest, former := r.Text(), mqttstate.ParseRetained(r)
	return changeMQTT{vhost: vhost, retained: former, change: func(d *mqttstate.State, _ *Effects) bool {
		d.Withdraw(func(m *mqttstate.Retained) bool { return m != nil && digestOf(m) == digest }, former)
		return true
	}}
}
