package link

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// RequestTimeout limits each request to the topology's leader.
	RequestTimeout = 3 * time.Second
	// MinReconnectDelay keeps a link that fails at once from using a whole CPU.
	MinReconnectDelay = 100 * time.Millisecond
)

// Spec describes a link that should run.
type Spec struct {
	ID linkstate.LinkID
	// Owner is the user whose rights the link has. The engine does not run a link without an owner,
	// and says so in the link's status.
	Owner string
	// Settings holds everything that Run depends on. The link restarts when this text changes.
	Settings string
	// ReconnectDelay is the pause after a failed attempt; 0 means that no further attempt follows.
	ReconnectDelay time.Duration
	// Problem, if set, keeps the link from running, and appears in the link's status.
	Problem string
	// Finite is set if the link ends by itself, and would repeat work if it moved to another broker.
	// Such a link is never moved only to even out the load.
	Finite bool
	// Unlisted hides the link from Engine.Planned and Engine.Statuses.
	Unlisted bool
	// Upstream is the name of a federation link's upstream. Unlike ID.Upstream, it never includes the source.
	Upstream string
	// OwningSet names the upstream set from which a federation link takes its owner. If it is "", the
	// link takes its owner from the upstream.
	OwningSet string
	// Describe holds the fixed fields of the status: the source and the destination, without secrets.
	// The engine fills in the link's identity, broker, owner and state.
	Describe apitypes.Link
	// Run makes one attempt, and must return soon after ctx ends. Its error appears in the log and in
	// the status, so the error must hold no secrets. If Run returns nil before ctx ends, a shovel or
	// a move is finished, and the engine deletes the parameter that defines the link.
	Run func(ctx context.Context, a *Attempt) error
	// CleanUp, if not nil, is called on the link's broker after the link was removed or its Settings have
	// changed. The changed link may already run. After an error the engine calls CleanUp again.
	CleanUp func(ctx context.Context, a *Attempt) error
	// HasOwnQueue says that a shovel's CleanUp deletes a queue that would go on filling. The topology's leader then calls
	// it too, because the shovel may be stopped, or its broker down.
	HasOwnQueue bool
}

// Metadata is this broker's replica of the topology. metadata.Store implements it.
type Metadata interface {
	// View runs f under a read lock. f must not block.
	View(f func(*topology.State))
	// Change commits ops, and waits until they are applied on this broker.
	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
}

// Config holds the engine's dependencies on the rest of the broker.
type Config struct {
	// Name is this broker's name.
	Name     string
	Metadata Metadata
	Watcher  Watcher
	// Connect opens an AMQP 0-9-1 connection to this broker without a socket. The connection has the
	// rights of the given user, whichever login it sends. Lists of connections show the argument
	// client as the connection's address.
	Connect func(client net.Addr, user string) (net.Conn, error)
	// Clock gives the date. It may be nil.
	Clock *clustertime.Clock
	// Network reaches the brokers that a URI names by their host.
	Network network.Network
	// TLSDefaults holds the TLS options that apply unless a URI has its own, as a query. See CheckTLSDefaults.
	TLSDefaults string
	// OnState takes each new state of a link on this broker, and its end there. It must not block, and may be nil.
	OnState func(l apitypes.Link, hasEnded bool)
	// Owner returns the identity of a link's owner.
	Owner func(owner string) (*login.Identity, error)
	// MoveBatch asks a queue's leader to move one batch of messages with the given user's rights. It
	// also returns the HTTP status that stands for its error.
	MoveBatch func(ctx context.Context, user, vhost string, batch apitypes.MoveRequest) (moved apitypes.Moved, status int, err error)
	Logger    *slog.Logger
}

// Cluster returns the cluster's name and its id. The id is the number that the server property
// mirrormq_cluster_id shows in hexadecimal. Don't call Cluster inside Metadata.View.
func (c *Config) Cluster() (name string, id uint64) {
	c.Metadata.View(func(s *topology.State) {
		name = s.ClusterName()
		if members := s.Members(); members != nil {
			id = members.Cluster
		}
	})
	return name, id
}

// Watcher lets a federation link wait for changes in its own cluster. metadata.Store implements it.
type Watcher interface {
	// CatchUp waits until this broker's topology has every change that was committed before the call.
	CatchUp(ctx context.Context) error
	// AwaitNext waits until the topology is newer than the given topology.State.Applied.
	AwaitNext(ctx context.Context, applied uint64) error
	// AwaitDemand waits until a queue's consumers start or stop waiting for messages, and returns
	// whether they wait. The argument known is the answer that the caller already has; AwaitDemand
	// may also return that same answer.
	AwaitDemand(ctx context.Context, vhost, queue string, known bool) (bool, error)
}

// Parameter returns the key of the parameter from which the link gets its owner.
func (s *Spec) Parameter() parameters.Parameter {
	p := parameters.Parameter{Vhost: s.ID.Vhost, Component: parameters.ShovelComponent, Name: s.ID.Name}
	switch {
	case s.OwningSet != "":
		p.Component, p.Name = parameters.UpstreamSetComponent, s.OwningSet
	case s.IsFederation():
		p.Component, p.Name = parameters.UpstreamComponent, s.Upstream
	case s.ID.Kind == linkstate.MoveLink:
		p.Component = parameters.RecordComponent
	case s.ID.Kind == linkstate.MigrationLink:
		p.Component, p.Name = parameters.MigrationComponent, migrationstate.RecordName
	}
	return p
}

// IsFederation reports whether the link comes from a policy, and so has no parameter of its own.
func (s *Spec) IsFederation() bool {
	return s.ID.Kind == linkstate.ExchangeLink || s.ID.Kind == linkstate.QueueLink
}

// OrEmpty returns "" for nil.
func OrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// MigrationConnection is the name that a migration gives its connections, on both sides.
const MigrationConnection = "MirrorMQ migration"
