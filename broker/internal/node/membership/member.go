package membership

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// changeTimeout is how long a change of the member list may take before it is tried again.
const changeTimeout = 5 * time.Second

// Config holds a Member's dependencies on the rest of the broker.
type Config struct {
	Life     *lifecycle.State
	Endpoint *Endpoint
	Layout   *placement.Layout
	Cluster  *cluster.Cluster
	Metadata *metadata.Store
	// Gateways, Groups and Servers are the tables described in cluster.Config.
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Servers  *base.Table[entry.GroupID, *gateway.Server]
	Replicas Replicas
	// Recoveries rewrites the replicas from which groups go on after the loss of their majority. It may be nil.
	Recoveries Recoveries
	// OnTakeover stops this broker, because a standby of its cluster was promoted. It gets the new cluster's members.
	OnTakeover func(*memberlist.Members)
	// KeepMembers persists the member list for the next start.
	KeepMembers func(*memberlist.Members) error
	Logger      *slog.Logger
	// MemoryQueueGrace is how long a broker may be unreachable before its in-memory queues are deleted. With 0,
	// that depends on the queue: see lost_queues.go.
	MemoryQueueGrace time.Duration
}

// Member is this broker as a member of its cluster.
type Member struct {
	Config
	name           string
	membersChanged chan struct{} // holds a token after the member list has changed
	aligning       chan struct{} // holds a token while replicas are being opened or closed
	warnOfRefusal  sync.Once     // logs that another broker refuses this broker's login
}

// New returns a member that is not connected yet.
func New(c Config) *Member {
	return &Member{Config: c, name: c.Layout.Self(), membersChanged: make(chan struct{}, 1), aligning: make(chan struct{}, 1)}
}

// SetMembers is called when the member list in the local topology changes.
func (m *Member) SetMembers(members *memberlist.Members) {
	// A founder must restart if its flags made it open other groups than the cluster was founded with.
	if err := m.Cluster.Founding.CheckFirstMembers(members); err != nil {
		m.Life.Fail(err)
		return
	}
	if m.Layout.IsAbandonedBy(members) {
		m.Life.Fail(placement.ErrAbandoned)
		return
	}
	m.Cluster.Roster.SetMembers(members)
	if !m.Cluster.Roster.IsMember() {
		m.Life.Spawn(m.awaitRemoval)
	}
	m.Wake()
}

// Wake makes Follow check the member list again.
func (m *Member) Wake() {
	select {
	case m.membersChanged <- struct{}{}:
	default:
	}
}

// errParting means that the member list can't be persisted yet, because a broker is "parting": the list shows it as
// removed, but a group may still need its vote.
var errParting = errors.New("the vote of a broker that was removed may still be needed")

// persistMembers persists the member list for the next start. It keeps the old list while a broker is parting. With the
// new list on disk, the parting broker would refuse to restart, and a restarted other broker would not connect to it.
func (m *Member) persistMembers() error {
	members := m.Layout.Members()
	if m.Cluster.Roster.Parting() {
		return errParting
	}
	return m.KeepMembers(members)
}

// Follow runs until the broker stops. Whenever the member list changes, Follow persists it, and opens
// or closes this broker's replicas to match it.
func (m *Member) Follow() {
	var retry <-chan time.Time
	for {
		select {
		case <-m.membersChanged:
		case <-retry:
		case <-m.Life.Context().Done():
			return
		}
		retry = nil
		saveErr := m.persistMembers()
		if saveErr != nil && !errors.Is(saveErr, errParting) {
			m.Logger.Error("can't save the cluster's members", "err", saveErr)
		}
		ctx, cancel := context.WithTimeout(m.Life.Context(), changeTimeout)
		err := errors.Join(saveErr, m.AlignReplicas(ctx))
		cancel()
		if err != nil {
			m.Logger.Debug("a change of the members is not fully applied yet; retrying", "err", err)
			retry = time.After(time.Second)
		}
	}
}

// ChooseGroups applies an operator's number of queue groups, unless n is 0. It adds groups until the cluster has at
// least n, and records that an operator has chosen the number, so that the cluster adds no groups by itself. It
// retries until the broker stops.
func (m *Member) ChooseGroups(n int) {
	for n > 0 {
		err := m.change(m.Life.Context(), func(members *memberlist.Members) (*memberlist.Members, error) {
			return placement.WithChosenGroups(members, n, m.Cluster.Peers.Reaches), nil
		})
		if err == nil {
			return
		}
		m.Logger.Debug("can't set the number of queue groups yet; retrying", "groups", n, "err", err)
		if base.Sleep(m.Life.Context(), time.Second) != nil {
			return
		}
	}
}

// change replaces the topology's member list by the result of f. It gives up after changeTimeout.
func (m *Member) change(ctx context.Context, f func(*memberlist.Members) (*memberlist.Members, error)) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	return m.Metadata.ChangeMembers(ctx, f)
}
