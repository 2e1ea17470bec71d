package topology

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// An MQTT connection first stores a retained message in the topology, and then routes it to the queues. If two
// connections write one topic, the queues must get the messages in the order in which they were stored. So a writer
// begins a ticket, stores its messages, waits until its ticket is the first in line, routes the messages, and ends
// the ticket. Storing a message is the step that puts the ticket into that topic's line. mqttstate.Tickets holds the
// lines.
//
// Each op in this file must directly follow AppendIfHolder in its submission. AppendIfHolder names the holder: the
// writer's connection, which must still own its MQTT session.

// AppendBeginTicket begins a ticket, whose number the caller takes from a rising counter. The messages that the
// holder retains from now on belong to this ticket.
func AppendBeginTicket(dst []byte, number uint64) []byte {
	return binary.AppendUvarint(append(dst, byte(opBeginTicket)), number)
}

// AppendEndTicket ends a ticket and the holder's earlier tickets. A holder's tickets also end when it loses its
// session.
func AppendEndTicket(dst []byte, number uint64) []byte {
	return binary.AppendUvarint(append(dst, byte(opEndTicket)), number)
}

// AppendWithdrawRetained undoes the storing of a retained message whose publish was then refused. The op puts the
// topic's former message back, unless a newer message has replaced the refused one. It recognizes the refused
// message by its hash.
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
	// The field retained makes the former message count against the limit on the memory of retained messages.
	return changeMQTT{vhost: vhost, retained: former, change: func(d *mqttstate.State, _ *Effects) bool {
		d.Withdraw(func(m *mqttstate.Retained) bool { return m != nil && digestOf(m) == digest }, former)
		return true
	}}
}
