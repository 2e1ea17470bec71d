package mqtt

import (
	"encoding/binary"
	"math/bits"
	"strings"
)

func appendHead(dst []byte, k Kind, flags byte, length int) []byte {
	return binary.AppendUvarint(append(dst, byte(k)<<4|flags), uint64(length))
}

func varintSize(n int) int { return (bits.Len(uint(n)|1) + 6) / 7 }

// size returns the bytes of the list with its length.
func (p Properties) size(v Version) int {
	if v < V5 {
		return 0
	}
	return varintSize(len(p)) + len(p)
}

func (p Properties) append(dst []byte, v Version) []byte {
	if v < V5 {
		return dst
	}
	return append(binary.AppendUvarint(dst, uint64(len(p))), p...)
}

// AppendConnAck appends a CONNACK. The older versions get the return code that is closest to the reason.
func AppendConnAck(dst []byte, v Version, present bool, r Reason, p Properties) []byte {
	var flags byte
	if present && v > V31 {
		flags = 1
	}
	if v < V5 && r != Success {
		codes := map[Reason]Reason{UnsupportedVersion: 1, BadClientID: 2, Unavailable: 3, BrokerError: 3, ShuttingDown: 3, BadLogin: 4, NotAuthorized: 5, QuotaExceeded: 3}
		if r = codes[r]; r == 0 {
			return dst // These versions just close the socket after a malformed packet.
		}
	}
	return p.append(append(appendHead(dst, KindConnAck, 0, 2+p.size(v)), flags, byte(r)), v)
}

func (m *Publish) length(v Version) int {
	return 2 + len(m.Topic) + 2*int(min(m.QoS, 1)) + m.Properties.size(v) + len(m.Payload) + m.Following
}

// Size returns the bytes of the encoded packet.
func (m *Publish) Size(v Version) int { return 1 + varintSize(m.length(v)) + m.length(v) }

// MaxSize is the size of the largest packet that MQTT can express.
const MaxSize = 1<<28 + 4

// Append appends the packet. REQUIRES: its size is at most MaxSize.
func (m *Publish) Append(dst []byte, v Version) []byte {
	flags := m.QoS << 1
	if m.Retain {
		flags |= 1
	}
	if m.Dup {
		flags |= 8
	}
	dst = appendBytes(appendHead(dst, KindPublish, flags, m.length(v)), m.Topic)
	if m.QoS > 0 {
		dst = binary.BigEndian.AppendUint16(dst, m.ID)
	}
	return append(m.Properties.append(dst, v), m.Payload...)
}

// AppendAck appends a PUBACK, PUBREC, PUBREL or PUBCOMP. Only version 5 has a reason.
func AppendAck(dst []byte, v Version, k Kind, id uint16, r Reason) []byte {
	if v < V5 || r == Success {
		return append(appendHead(dst, k, flagsOf(k), 2), byte(id>>8), byte(id))
	}
	return append(appendHead(dst, k, flagsOf(k), 3), byte(id>>8), byte(id), byte(r))
}

// AppendResults appends a SUBACK or an UNSUBACK. A granted QoS is a reason too.
func AppendResults(dst []byte, v Version, k Kind, id uint16, results []Reason) []byte {
	if v < V5 && k == KindUnsubAck {
		results = nil
	}
	var none Properties
	dst = none.append(binary.BigEndian.AppendUint16(appendHead(dst, k, 0, 2+none.size(v)+len(results)), id), v)
	for _, r := range results {
		if v < V5 {
			r = min(r, Unspecified)
		}
		dst = append(dst, byte(r))
	}
	return dst
}

// AppendPingResp appends a PINGRESP.
func AppendPingResp(dst []byte) []byte { return appendHead(dst, KindPingResp, 0, 0) }

// Explanation returns the error's text as a property, unless the packet would exceed the given size.
func (e *Error) Explanation(most int) Properties {
	const rest = 12 // the other bytes of a CONNACK or a DISCONNECT
	if text := []byte(strings.ToValidUTF8(e.Text, "?")); IsText(text) && len(text)+rest <= most {
		return Properties(nil).With(ReasonString, text)
	}
	return nil
}

// AppendDisconnect appends a DISCONNECT. Before version 5, a broker has no such packet.
func AppendDisconnect(dst []byte, v Version, r Reason, p Properties) []byte {
	if v < V5 {
		return dst
	}
	return p.append(append(appendHead(dst, KindDisconnect, 0, 1+p.size(v)), byte(r)), v)
}
