package links

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Spec describes a link that should run.
type Spec struct {
	ID topology.LinkID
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
}

// Plan returns all links of the cluster. It is deterministic, and the result does not refer to s.
// The engine calls Plan under the topology's read lock, and only after State.LinksVersion has changed.
func Plan(s *topology.State) []Spec {
	return slices.Concat(planShovels(s), planStaticShovels(s), planFederation(s), planMoves(s))
}

// Check returns why the value of a link's parameter is invalid. It returns "" for a valid value, and
// for a parameter that defines no link.
func Check(p topology.Parameter, isAdministrator bool) (problem string) {
	switch p.Component {
	case topology.ShovelComponent:
		_, problem = parseShovel(p.Value, isAdministrator)
	case topology.UpstreamComponent:
		problem = parseUpstream(p, nil, isAdministrator).problem
	case topology.UpstreamSetComponent:
		problem = checkUpstreamSet(p)
	}
	return problem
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

// Attempt is one try to run a link. Its methods are safe from any goroutine.
type Attempt struct {
	ID     topology.LinkID
	Owner  string
	Config *Config
	// fence also guards the writes of Config.Metadata. It is zero for an attempt without an assignment.
	fence topology.Fence
	// kept holds what Spec.Run leaves for the next attempt. It is empty after a restart of the link.
	kept *any
	// fitting, if not nil, holds a limit on the prefetch, or 0. Like kept, it outlasts the attempt.
	fitting *int
	// remoteName is set only by Remote.Dial, which connects without a link. It names the connection.
	remoteName string

	onRunning func()      // may be nil
	onDown    func(error) // records a failure that the attempt outlasts; may be nil
	whole     *Attempt    // the attempt that this one is a part of, or nil
	passed    atomic.Uint64
	mu        struct {
		sync.Mutex
		status apitypes.Link
	}
}

// checkOwner returns an error if a backend no longer knows the link's owner. The topology stops the links
// of its own deleted users.
func (a *Attempt) checkOwner(ctx context.Context) error {
	if !topology.IsOutsideOwner(a.Owner) {
		return nil
	}
	owner, err := a.Config.Owner(a.Owner)
	if err != nil {
		return nil // The link's local ends report that.
	}
	return owner.CheckExists(ctx)
}

// Running records that both ends are connected.
func (a *Attempt) Running(exactlyOnce bool) {
	a.Update(func(l *apitypes.Link) {
		if l.State != apitypes.LinkRunning {
			l.State, l.Reason, l.Since = apitypes.LinkRunning, "", time.Now()
		}
		l.ExactlyOnce = exactlyOnce
	})
	if a.onRunning != nil {
		a.onRunning()
	}
}

// Failed shows in the status that the link is down, and why.
func (a *Attempt) Failed(reason string) {
	now := time.Now()
	a.Update(func(l *apitypes.Link) {
		if l.State != apitypes.LinkTerminated {
			l.State, l.Since = apitypes.LinkTerminated, now
		}
		l.Reason, l.LastError, l.LastErrorAt = reason, reason, now
	})
}

// Passed adds to the count of messages that have reached the destination.
func (a *Attempt) Passed(messages int) {
	for ; a != nil; a = a.whole {
		a.passed.Add(uint64(messages))
	}
}

// Part returns an attempt for one of several pumps of a link. The part has a status of its own, and
// its messages also count for the link.
func (a *Attempt) Part(vhost, name string) *Attempt {
	part := &Attempt{ID: a.ID, Owner: a.Owner, Config: a.Config, whole: a}
	part.ID.Vhost, part.ID.Name = vhost, name
	return part
}

// Progress returns how many messages have reached the destination, and why the pump waits, if it does.
func (a *Attempt) Progress() (passed uint64, reason string) {
	status := a.status()
	return status.Passed, status.Reason
}

// Update changes the link's status. The callback must not block.
func (a *Attempt) Update(change func(*apitypes.Link)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.mu.status)
}

func (a *Attempt) status() (status apitypes.Link) {
	a.Update(func(l *apitypes.Link) { status = *l })
	status.Passed = a.passed.Load()
	return status
}
