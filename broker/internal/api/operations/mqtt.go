package operations

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/mqttsteward"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// The methods of this file implement httpserver.MQTTSessions. REQUIRES: Serving has returned nil.

func (s *Source) EndMQTTSession(ctx context.Context, vhost, client string) error {
	return mqttsteward.End(ctx, s.steward(), vhost, client)
}

func (s *Source) EndMQTTSessions(ctx context.Context, vhost string, sessions []*mqttstate.Session) ([]*mqttstate.Session, error) {
	return mqttsteward.EndAll(ctx, s.steward(), vhost, sessions)
}

func (s *Source) MQTTConnected(holders []uint64, details bool) map[uint64]apitypes.MQTTConnected {
	return s.servers.MQTT.Connected(holders, details)
}

func (s *Source) MQTTExchange() string { return s.servers.MQTT.Exchange }

func (s *Source) MQTTLimits() mqttstate.Limits { return s.Metadata.MQTTLimits() }

func (s *Source) CatchUpOnMQTT(ctx context.Context) error { return s.Metadata.CatchUp(ctx) }

func (s *Source) steward() *mqttsteward.Config {
	server := s.servers.MQTT
	return &mqttsteward.Config{Broker: s.Name, Store: s.Metadata, Sessions: server.Sessions, PublishWill: server.PublishWill}
}
