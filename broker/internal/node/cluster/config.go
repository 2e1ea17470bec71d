package cluster

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/health"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/snapshot"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Config holds a Cluster's settings and its dependencies on the rest of the broker.
type Config struct {
	base.Runtime
	Layout *placement.Layout
	// BackboneSettings configures the backbone. The Cluster sets some of the fields itself, such as the handler.
	BackboneSettings backbone.Config
	// Given holds the backbone addresses that the operator has listed, by broker name.
	Given map[string]string
	// StartsAlone starts the broker without a backbone; the method Open adds one later.
	StartsAlone bool
	// Connect joins the backbone. Nil means backbone.Start.
	Connect Connector
	// Data is the directory for the other brokers' incarnations and for incoming checkpoints.
	Data datadir.Directory
	Log  Log
	// Syncs measures the syncs of that log.
	Syncs *health.Syncs
	// CPUTime is health.Config.CPUTime.
	CPUTime func() time.Duration
	// Addresses are the URLs at which clients reach this broker.
	Addresses []string
	// Gateways holds this broker's gateway to every group. Groups holds this broker's replicas of queue
	// groups. Servers holds the gateway servers of the groups that have a replica on this broker.
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Servers  *base.Table[entry.GroupID, *gateway.Server]
	Pause    *pause.Detector
	Broker   Broker
	// Clock is exchanged with the other brokers. Nil means a clock that begins at this machine's date.
	Clock *clustertime.Clock
	// IsDiskNearlyFull reports whether this broker has used up much of the space that was left when its disk alarm
	// began. The other brokers get the result together with the alarm. It may be nil.
	IsDiskNearlyFull func() bool
	// AnswerSite answers the questions of package standby, which brokers send with Sites.AskSite. It runs on its
	// own goroutine.
	AnswerSite func(from string, question []byte) []byte
	// ReportReplicas answers Questions.AskForReplicas. It runs on its own goroutine.
	ReportReplicas func() []byte
	// Standby lets package standby take part in checkpoint transfers. It is nil unless this broker starts as a
	// standby.
	Standby Standby
	// Jitter returns a number in [0, 1) that staggers elections. Nil means a random number.
	Jitter func() float64
}

// Standby is the part of package standby that a Cluster uses.
type Standby interface {
	snapshot.Standby
	// IsRelieving reports whether the standby takes entries despite its disk alarm, in order to end that alarm.
	IsRelieving() bool
}

// Connector joins a backbone.
type Connector func(context.Context, backbone.Config) (lanes.Backbone, error)

// Log is the part of the broker's log that a Cluster uses.
type Log interface {
	Bounds(g entry.GroupID) (first, last entry.Position, ok bool)
	health.Log
}

// Broker is the broker that a Cluster works for.
type Broker interface {
	leaders.Broker
	peers.Broker
	// Answer handles a request from another broker's HTTP API.
	Answer([]byte) []byte
	// OnPeerUp is called when another broker becomes trusted, and again whenever that broker may have
	// missed messages. OnPeerDown is called when a broker becomes unreachable.
	OnPeerUp()
	OnPeerDown(name string)
	// HasFullMemoryQueues reports whether this broker has a memory alarm to which its in-memory queues contribute much.
	// The others' publishers reach those queues without entries, so only blocking them stops the growth.
	HasFullMemoryQueues() bool
	// OnHealth is called when a broker's health has changed. It must not block.
	OnHealth()
	// OnVouched is called with each answer to Voters.AskToVouch. It must not block.
	OnVouched(peermsg.Vouch)
}
