package operations

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/mqttsteward"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// EndMQTTSession implements httpserver.MQTTSessions. REQUIRES: Serving has returned nil.
func (s *Source) EndMQTTSession(ctx context.Context, vhost, client string) error {
	return mqttsteward.End(ctx, s.steward(), vhost, client)
}

// EndUnusedMQTTSessions implements httpserver.MQTTSessions. REQUIRES: Serving has returned nil.
func (s *Source) EndUnusedMQTTSessions(ctx context.Context, vhost string, away time.Duration) (apitypes.DeletedMQTTSessions, error) {
	return mqttsteward.EndUnused(ctx, s.steward(), vhost, away)
}

func (s *Source) steward() *mqttsteward.Config {
	server := s.servers.MQTT
	return &mqttsteward.Config{Broker: s.Name, Store: s.Metadata, Sessions: server.Sessions, PublishWill: server.PublishWill}
}
