package mqttserver

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// encodeWill checks a will as if it were published now. The broker publishes it later without the user.
func (c *connection) encodeWill(p *mqtt.Publish) ([]byte, error) {
	m := new(c.messageFrom(p))
	if _, err := c.check(m); err != nil {
		return nil, err
	}
	if _, err := c.server.propertiesFor(m, 0, 0); err != nil {
		return nil, err
	}
	return append(m.appendEnvelope(varint.AppendBytes(nil, c.server.Exchange)), m.payload...), nil
}

// spareWill deletes the will of a client that has left in order, while its last messages wait for an alarm's end.
// The reader gets to that DISCONNECT only afterwards, and the client's next CONNECT would find the will due.
func (c *connection) spareWill(ctx context.Context, rest []byte) {
	session := c.server.Sessions.Session(c.vhost, c.client)
	if session == nil || len(session.Will) == 0 || !c.endsInOrder(rest) {
		return
	}
	c.WaitFor(func() {
		_ = c.server.Sessions.Change(ctx, c.vhost, c.changeOf(devices.WillPart)) // The DISCONNECT tries again.
	})
}

// endsInOrder reports whether the packets lead to a DISCONNECT that asks for no will.
func (c *connection) endsInOrder(input []byte) bool {
	for {
		p, size, err := mqtt.Cut(input, c.server.maxPacket())
		if err != nil || size == 0 {
			return false
		}
		if p.Kind == mqtt.KindDisconnect {
			reason, _, err := p.Disconnect(c.version)
			return err == nil && reason == mqtt.Success
		}
		input = input[size:]
	}
}

// PublishWill returns when a session's will is stored, or refused for good. After an error the caller must keep the
// will, so that it is published again. If the session has another holder by now, the will is left to that holder.
func (s *Server) PublishWill(ctx context.Context, vhost string, held *devices.Session) error {
	r := varint.NewReader(held.Will)
	exchange := r.Bytes()
	m := parseMessage(r.Rest())
	if m == nil {
		return nil
	}
	m.born = time.Now().UnixMilli()
	if m.retain {
		if err := s.retainWill(ctx, vhost, held, m); err != nil {
			return err
		}
	}
	if !s.Sessions.Holds(vhost, held.Client, held.ID) {
		return nil
	}
	return s.routeWill(ctx, vhost, exchange, m)
}

func (s *Server) retainWill(ctx context.Context, vhost string, held *devices.Session, m *message) error {
	retained := m.retained()
	_, err := s.growthBy(vhost, retained, 0)
	if err == nil {
		_, err = s.Sessions.RecordWithin(ctx, s.Store.DeviceLimits(), s.retainAs(nil, vhost, held.Client, held.ID, retained))
	}
	if !mqttsessions.IsRefusal(err) {
		return err
	}
	s.Transport.Log.Warn("a will is not retained, because the retained messages have reached their limit",
		"vhost", vhost, "topic", string(m.topic))
	return nil
}

func (s *Server) routeWill(ctx context.Context, vhost string, exchange []byte, m *message) error {
	client, err := inprocess.Open(ctx, s.Transport.Service, inprocess.Work{Vhost: vhost, Protocol: "MQTT", Purpose: "MQTT will"})
	if err != nil {
		return err
	}
	defer client.Close()
	// Only a will of QoS 2 has a uid. It is then a producer's one message, so that a second attempt adds no copy.
	producer, sequence := m.uid, min(m.uid, 1)
	err = client.Store(exchange, appendKey(nil, m.topic), m.encodeProperties(producer, sequence), m.payload)
	switch {
	case errors.Is(err, inprocess.ErrRefused):
		s.dropped[figures.MQTTWillRefused].Add(1)
		s.Transport.Log.Warn("a will is refused", "vhost", vhost, "topic", string(m.topic), "err", err)
	case err != nil:
		return errNotStored
	}
	return nil
}
