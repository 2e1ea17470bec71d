package mqtt

import "encoding/binary"

// This file encodes the packets that only clients send, for the load generator and for tests.

// Append appends the packet.
func (c *Connect) Append(dst []byte) []byte {
	name, flags, payload := "MQTT", byte(0), appendBytes(nil, []byte(c.ClientID))
	if c.Version == V31 {
		name = "MQIsdp"
	}
	if c.CleanStart {
		flags |= 2
	}
	if w := c.Will; w != nil {
		if flags |= 4 | w.QoS<<3; w.Retain {
			flags |= 0x20
		}
		payload = appendBytes(appendBytes(w.Properties.append(payload, c.Version), w.Topic), w.Payload)
	}
	if c.HasUser {
		flags, payload = flags|0x80, appendBytes(payload, []byte(c.User))
	}
	if c.HasPassword {
		flags, payload = flags|0x40, appendBytes(payload, []byte(c.Password))
	}
	body := binary.BigEndian.AppendUint16(append(appendBytes(nil, []byte(name)), byte(c.Version), flags), c.KeepAlive)
	body = append(c.Properties.append(body, c.Version), payload...)
	return append(appendHead(dst, KindConnect, 0, len(body)), body...)
}

// AppendSubscription appends a SUBSCRIBE or an UNSUBSCRIBE with one filter.
func AppendSubscription(dst []byte, v Version, k Kind, id uint16, s Subscription) []byte {
	var p Properties
	if s.ID > 0 {
		p = p.WithNumber(SubscriptionID, s.ID)
	}
	body := appendBytes(p.append(binary.BigEndian.AppendUint16(nil, id), v), []byte(s.Filter))
	if k == KindSubscribe {
		body = append(body, byte(s.Options))
	}
	return append(appendHead(dst, k, flagsOf(k), len(body)), body...)
}
