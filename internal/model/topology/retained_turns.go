package topology

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// The writers of retained messages take turns: see mqttstate.Turns. Each op of this file must follow AppendIfHolder.

// AppendBeginTurn begins a turn. The holder's following retained messages belong to it.
func AppendBeginTurn(dst []byte, number uint64) []byte {
	return binary.AppendUvarint(append(dst, byte(opBeginTurn)), number)
}

// AppendEndTurn ends a turn and the holder's earlier ones. A change of the session's holder ends them too.
func AppendEndTurn(dst []byte, number uint64) []byte {
	return binary.AppendUvarint(append(dst, byte(opEndTurn)), number)
}

// AppendWithdrawRetained replaces a refused message by the former one of its key, unless a newer one has replaced it.
func AppendWithdrawRetained(dst []byte, refused, former *mqttstate.Retained) []byte {
	return former.Append(varint.AppendBytes(append(dst, byte(opWithdrawRetained)), digestOf(refused)))
}

func digestOf(m *mqttstate.Retained) string {
	sum := sha256.Sum256(m.Message)
	return string(sum[:])
}

func parseTurn(code opCode, vhost string, holder uint64, r *varint.Reader) op {
	number := r.Uvarint()
	return changeMQTT{vhost: vhost, change: func(d *mqttstate.State, _ *Effects) bool {
		if code == opBeginTurn {
			d.Turns().Begin(holder, number)
		} else {
			d.Turns().End(holder, number)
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
