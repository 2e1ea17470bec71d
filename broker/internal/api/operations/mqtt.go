package operations

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/mqttsteward"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttserver"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// MQTTSessions owns the requests that inspect or end MQTT sessions. It implements httpserver.MQTTSessions.
// REQUIRES: Source.Serving has returned nil.
type MQTTSessions struct {
	name     string             // this broker's
	metadata *metadata.Store    // set by Source.Open
	server   *mqttserver.Server // set by Source.Serve
}

func (m *MQTTSessions) EndMQTTSession(ctx context.Context, vhost, client string) error {
	return mqttsteward.End(ctx, m.steward(), vhost, client)
}

func (m *MQTTSessions) EndMQTTSessions(ctx context.Context, vhost string, sessions []*mqttstate.Session) ([]*mqttstate.Session, error) {
	return mqttsteward.EndAll(ctx, m.steward(), vhost, sessions)
}

func (m *MQTTSessions) MQTTConnected(holders []uint64, details bool) map[uint64]apitypes.MQTTConnected {
	return m.server.Connected(holders, details)
}

func (m *MQTTSessions) MQTTExchange() string { return m.server.Exchange }

func (m *MQTTSessions) MQTTLimits() mqttstate.Limits { return m.metadata.MQTTLimits() }

func (m *MQTTSessions) CatchUpOnMQTT(ctx context.Context) error { return m.metadata.CatchUp(ctx) }

func (m *MQTTSessions) steward() *mqttsteward.Config {
	return &mqttsteward.Config{Broker: m.name, Store: m.metadata, Sessions: m.server.Sessions, Clock: m.server.Clock, PublishWill: m.server.PublishWill}
}
