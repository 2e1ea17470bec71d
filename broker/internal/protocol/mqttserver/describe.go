package mqttserver

import (
	"encoding/base64"
	"net"
	"slices"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// This file describes connections, wills and retained messages for operators.

// login returns the user and address for the connection's session.
func (c *connection) login() (l mqttstate.Login) {
	_, l.User = c.ListedAs()
	l.Address, _, _ = net.SplitHostPort(c.Socket.Conn.RemoteAddr().String())
	return l
}

// Connected describes the connections on this broker that hold sessions. A session's record names its connection by a
// holder id (mqttstate.Holder.ID), and "holders" lists the wanted ids. If the flag "details" is set, Connected adds
// each connection's name and filters.
func (s *Server) Connected(holders []uint64, details bool) map[uint64]apitypes.MQTTConnected {
	found := make(map[uint64]apitypes.MQTTConnected, len(holders))
	for _, id := range holders {
		s.mu.Lock()
		c := s.mu.holders[id]
		s.mu.Unlock()
		if c != nil {
			found[id] = c.describe(details)
		}
	}
	return found
}

// describe is safe from any goroutine.
func (c *connection) describe(details bool) apitypes.MQTTConnected {
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	d := apitypes.MQTTConnected{Subscriptions: len(c.subscriptions), Messages: c.sender.countUnqueued()}
	if details {
		d.Connection, _ = c.ListedAs()
		for _, s := range c.subscriptions {
			d.Filters = append(d.Filters, apitypes.MQTTFilter{Filter: s.Filter, QoS: s.Options.QoS()})
		}
	}
	return d
}

// countUnqueued counts the waiting and the unacknowledged messages that are in none of the session's queues. These are
// retained messages, and messages from the hub, which serves all clean sessions of a vhost on this broker. Only a
// delivery from a session's queue has a channel (ch). REQUIRES: mu held.
func (s *sender) countUnqueued() (n uint64) {
	for i := range s.mu.waiting {
		if o := &s.mu.waiting[i]; o.message != nil && o.from.ch == nil {
			n++
		}
	}
	for _, f := range s.mu.list {
		// f is a flight: a message of QoS 1 or 2 that the client has not finished with. It is an orphan if a queue
		// may deliver the message again. From the step awaitsComp on, the client has acknowledged the message.
		isQueued := f.isOrphan || slices.ContainsFunc(f.sources, func(from source) bool { return from.ch != nil })
		if f.isWritten && f.step < awaitsComp && !isQueued {
			n++
		}
	}
	return n
}

// excerptSize bounds a payload in a list, in bytes.
const excerptSize = 200

// DescribeWill returns a session's will, or nil.
func DescribeWill(s *mqttstate.Session) *apitypes.MQTTMessage {
	if w := decodeWill(s.Will); w.message != nil {
		return new(w.describe(true))
	}
	return nil
}

// DescribeRetained returns a retained message: either whole, or shortened for a list.
func DescribeRetained(r *mqttstate.Retained, whole bool, clock *clustertime.Clock) apitypes.MQTTMessage {
	m := parseMessage(r.Message)
	if m == nil {
		return apitypes.MQTTMessage{Topic: r.Topic()}
	}
	d := m.describe(whole)
	if r.Expires != 0 {
		d.Expires = r.Expires + clock.Lag().Milliseconds()
	}
	return d
}

func (m *message) describe(whole bool) apitypes.MQTTMessage {
	d := apitypes.MQTTMessage{Topic: string(m.topic), QoS: m.qos, Retain: m.retain, Bytes: len(m.payload)}
	shown := m.payload
	if whole {
		d.Properties = describeProperties(m.properties)
	} else {
		shown = excerptOf(shown)
	}
	d.Truncated = len(shown) < len(m.payload)
	if utf8.Valid(shown) {
		d.Payload, d.Encoding = string(shown), "string"
	} else {
		d.Payload, d.Encoding = base64.StdEncoding.EncodeToString(shown), "base64"
	}
	return d
}

// excerptOf returns a payload's beginning. It cuts no character in two.
func excerptOf(payload []byte) []byte {
	if len(payload) <= excerptSize {
		return payload
	}
	end := excerptSize
	for end > excerptSize-utf8.UTFMax && !utf8.RuneStart(payload[end]) {
		end--
	}
	return payload[:end]
}

func describeProperties(p mqtt.Properties) (list [][2]string) {
	for id, v := range p.All() {
		switch id {
		case mqtt.ContentType:
			list = append(list, [2]string{"content type", string(v.Data)})
		case mqtt.ResponseTopic:
			list = append(list, [2]string{"response topic", string(v.Data)})
		case mqtt.UserProperty:
			list = append(list, [2]string{string(v.Name), string(v.Data)})
		}
	}
	return list
}
