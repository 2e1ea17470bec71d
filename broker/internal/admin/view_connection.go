package admin

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func (s *Server) connectionView(c *Connection) httpapi.Connection {
	r := s.rates.connection(c.Name)
	v := httpapi.Connection{
		Name: c.Name, Vhost: c.Vhost, User: c.User, Node: s.self(), State: c.State,
		Type: "network", Protocol: "AMQP 0-9-1", AuthMechanism: c.AuthMechanism,
		Host: c.Host, Port: c.Port, PeerHost: c.PeerHost, PeerPort: c.PeerPort,
		TLS: c.TLSVersion != "", TLSVersion: orNull(c.TLSVersion), TLSCipher: orNull(c.TLSCipher),
		PeerCertificate: orNull(c.PeerCertificate),
		ConnectedAt:     c.ConnectedAt.UnixMilli(), Timeout: int64(c.Heartbeat.Seconds()),
		FrameMax: c.FrameMax, ChannelMax: c.ChannelMax, Channels: c.Channels,
		ClientProperties: jsonTable(c.ClientProperties),
		BytesIn:          c.BytesIn, BytesInDetails: httpapi.Details{Rate: r.of(func(t *traffic) uint64 { return t.in })}, FramesIn: c.FramesIn,
		BytesOut: c.BytesOut, BytesOutDetails: httpapi.Details{Rate: r.of(func(t *traffic) uint64 { return t.out })}, FramesOut: c.FramesOut,
	}
	if name, ok := v.ClientProperties["connection_name"]; ok {
		v.UserName = fmt.Sprint(name)
	}
	return v
}

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func (s *Server) channelView(c *Channel) httpapi.Channel {
	return httpapi.Channel{
		Name: c.Name, Number: c.Number, Vhost: c.Vhost, User: c.User, Node: s.self(), State: c.State,
		Confirm: c.Confirm, Transactional: c.Transactional, Prefetch: c.Prefetch, GlobalPrefetch: c.GlobalPrefetch,
		Consumers: c.Consumers, Unacked: c.Unacked, Unconfirmed: c.Unconfirmed, Uncommitted: c.Uncommitted,
		AcksPending: c.AcksPending, IdleSince: formatTime(c.IdleSince),
		MessageStats: newMessageStats(&c.Counters, s.rates.channel(c.Name), nil),
		Connection:   httpapi.ConnectionDetails{Name: c.Connection, PeerHost: c.PeerHost, PeerPort: c.PeerPort, UserName: printable(c.Client)},
	}
}
