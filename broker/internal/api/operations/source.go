package operations

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/eventexchange"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/tracing"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/node/alarms"
	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/recovery"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/servers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/damage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
)

// answerTime is the timeout for querying a group's loop. A healthy loop answers in microseconds. If
// the broker is in trouble, the web page must show the trouble rather than hang.
const answerTime = time.Second

// Config holds the data that is available before the broker's components start.
type Config struct {
	Name, Data string
	// AckQuorum is the default ack quorum of queues.
	AckQuorum string
	// DefaultDeliveryLimit is described in broker.Config.
	DefaultDeliveryLimit int
	// Addresses holds the backbone addresses of the cluster's brokers, by name.
	Addresses map[string]string
	Started   time.Time
	// MaxConnections limits client connections, before any with TLS has lowered the limit; 0 means no limit.
	MaxConnections int
	FrameMax       int // in bytes
	Life           *lifecycle.State
	Listeners      *listeners.Set
	Network        network.Network
	Alarms         *alarms.Monitor
	Store          *log.Log
	// These two are described in broker.Config. They may be nil.
	OnStopRequest func()
	SetLogLevel   func(slog.Level)
}

// Components holds the parts of a broker that the HTTP API uses.
type Components struct {
	Layout      *placement.Layout
	Gateways    *base.Table[entry.GroupID, *gateway.Client]
	QueueGroups *base.Table[entry.GroupID, *queuegroup.Group]
	Metadata    *metadata.Store
	Logins      *login.Checker
	// Membership tracks the other brokers.
	Membership *cluster.Cluster
	Member     *membership.Member
	Site       *standby.Site
	Recovery   *recovery.Service
	Counters   *counting.Counters
	Bodies     *bodies.Source
	Damage     *damage.Mender
	Events     *eventexchange.Switch
	// Budgets describes the budgets of memory that don't belong to clients.
	Budgets func() []figures.Budget
	// Definitions imports definitions.
	Definitions *definitions.Store
	Messages    *backlog.Store
	// The handlers call these jobs themselves: see httpserver.Jobs.
	Links      *links.Engine
	Traces     *tracing.Service
	Migrations *migration.Service
	Backups    *backups.Store
}

// Source implements httpserver.Source and httpserver.Authenticator. The broker serves HTTP while it is still
// starting. So methods must not use Components before Open is called, and must not use s.messaging
// and s.servers before Serve is called.
type Source struct {
	Config
	Components

	// These parts serve their own subjects of the HTTP API.
	Admin   *ClusterAdmin
	Backlog *Backlog
	DryRuns *DryRuns
	Offsets *Offsets
	MQTT    *MQTTSessions

	access    *queueAccess
	isOpen    atomic.Bool
	hasServer atomic.Bool
	names     atomic.Pointer[queueNames]
	cursors   map[entry.GroupID]groupmsg.Cursor // owned by the caller of ChangedQueues
	messaging *messaging.Service
	servers   servers.All
	plugins   PluginSwitch
	clients   struct {
		sync.Mutex
		state apitypes.Clients // "" until an operator changes it
	}
}

// brokerState is all that the parts of a Source see of it. Source documents the methods.
type brokerState interface {
	Opened() error
	Serving() error
	View(func(*topology.State))
}

// New returns a source without components.
func New(config Config) *Source {
	s := &Source{Config: config}
	s.access = &queueAccess{broker: s, life: config.Life}
	s.Admin = &ClusterAdmin{broker: s, name: config.Name, life: config.Life, listeners: config.Listeners}
	s.Backlog = &Backlog{broker: s, access: s.access}
	s.DryRuns = &DryRuns{source: s}
	s.Offsets = &Offsets{access: s.access}
	s.MQTT = &MQTTSessions{name: config.Name}
	return s
}

// Open gives the source its components. The components' loops must already be running.
func (s *Source) Open(c Components) {
	s.Components = c
	s.Admin.open(c)
	s.Backlog.store, s.Backlog.metadata = c.Messages, c.Metadata
	s.Offsets.store = c.Messages
	s.MQTT.metadata = c.Metadata
	s.isOpen.Store(true)
}

// Serve gives the messaging service and the protocols' servers to the source. It is called before the broker is ready.
func (s *Source) Serve(service *messaging.Service, all servers.All, plugins PluginSwitch) {
	s.messaging, s.servers, s.plugins = service, all, plugins
	s.MQTT.server = all.MQTT
	s.hasServer.Store(true)
}

// Opened implements httpserver.Authenticator.
func (s *Source) Opened() error {
	if !s.isOpen.Load() {
		return apitypes.NotReady("%w", cmp.Or(s.Life.Readiness(), errStarting))
	}
	return nil
}

// Authenticate implements httpserver.Authenticator.
func (s *Source) Authenticate(ctx context.Context, given login.Credentials) (*login.Identity, error) {
	if err := s.Opened(); err != nil {
		return nil, err
	}
	id, err := s.Logins.Authenticate(ctx, given)
	if err != nil && s.Serving() != nil { // This broker's replica of the users may be outdated.
		return nil, apitypes.NotReady("%w", cmp.Or(s.Serving(), err))
	}
	return id, err
}

// Checker implements httpserver.Authenticator.
func (s *Source) Checker() *login.Checker { return s.Logins }

var errStarting = apitypes.WithKind(apitypes.KindStarting, errors.New("the broker is starting or stopping"))

// Serving returns nil while the broker serves clients, and otherwise the reason why it does not.
func (s *Source) Serving() error {
	if s.Life.Ready() {
		return nil
	}
	return cmp.Or(s.Life.Readiness(), errStarting)
}

// Healthy implements httpserver.Source, as do most of Source's other methods.
func (s *Source) Healthy() error { return s.Life.Failure() }

func (s *Source) Ready() error {
	if err := s.Healthy(); err != nil {
		return err
	}
	if s.Clients() == apitypes.ClientsStopped {
		return errClientsStopped
	}
	return s.Life.Readiness()
}

func (s *Source) Node() apitypes.Node {
	r := s.Alarms.Resources()
	node := apitypes.Node{
		Name: s.Name, Started: s.Started, DataDirectory: s.Data, Listeners: s.Listeners.Describe(s.Name),
		MemoryUsed: r.MemoryUsed, MemoryLimit: r.MemoryLimit, MemoryAlarm: r.MemoryAlarm,
		DiskFree: r.DiskFree, DiskFreeLimit: r.DiskFreeLimit, DiskAlarm: r.DiskAlarm, DiskShortage: r.DiskShortage,
		SocketsTotal: s.MaxConnections, CertificateEnds: s.Listeners.CertificateEnds(),
	}
	node.Plugins = protocolconf.Plugins(s.Listeners.Rows(), s.isOpen.Load() && s.Events.IsOn())
	node.BeingDrained = s.Clients() == apitypes.ClientsStopped
	if s.isOpen.Load() {
		node.LoginBackendsDown = s.Logins.BackendsDown()
		node.LoginAttempts = s.Logins.Attempts()
	}
	if s.hasServer.Load() {
		_, node.SocketsTotal = s.messaging.Connections()
	}
	if open, err := os.ReadDir("/proc/self/fd"); err == nil {
		node.FilesUsed = len(open)
	}
	node.FilesTotal = int(machine.FileLimit())
	return node
}

func (s *Source) Log() apitypes.Log {
	stats := s.Store.Stats()
	log := apitypes.Log{DiskBytes: stats.DiskBytes, LiveBytes: stats.LiveBytes, Segments: stats.Segments, Compactions: stats.Compactions}
	log.FreeBytes, _ = s.Store.FreeSpace() // 0 means that it is unknown.
	if !s.isOpen.Load() {
		return log
	}
	log.DamagedEntries, log.SetAside = s.Damage.Suspects.Found(), s.Damage.Notes.List()
	log.StreamDamage = s.Counters.StreamDamage.Load()
	for id, g := range s.QueueGroups.All() {
		if files := g.Streams(); files != nil {
			log.StreamBytes += files.Bytes()
			s.addGaps(&log, files)
			if p := files.Progress(); p.Total > 0 {
				log.StreamCopying = append(log.StreamCopying, apitypes.StreamCopying{Group: uint32(id), Copied: p.Done, Total: p.Total})
			}
		}
	}
	return log
}

// damageCases returns the messages that this broker has set aside, and a case for each stream with gaps.
func damageCases(s *Source) (cases []apitypes.Case) {
	if !s.isOpen.Load() {
		return nil
	}
	for _, one := range s.Damage.Notes.List() {
		cases = append(cases, apitypes.Case{
			Vhost: one.Vhost, Queue: one.Queue, Messages: one.Messages, AtLeast: one.AtLeast, Broker: s.Name, File: one.File, Cause: one.Definitions,
		})
	}
	var missing map[entry.QueueID]uint64
	for _, g := range s.QueueGroups.All() {
		if files := g.Streams(); files != nil {
			for _, m := range files.Missing() {
				base.Put(&missing, m.Queue, missing[m.Queue]+m.Next-m.First)
			}
		}
	}
	for id, count := range base.InKeyOrder(missing) {
		s.View(func(state *topology.State) {
			if q := state.QueueByID(id); q != nil {
				cases = append(cases, apitypes.Case{Vhost: q.Vhost, Queue: q.Name, Messages: count, Broker: s.Name})
			}
		})
	}
	return cases
}

// maxShownGaps bounds apitypes.Log.StreamGaps.
const maxShownGaps = 20

func (s *Source) addGaps(log *apitypes.Log, files *streamfiles.Copy) {
	for _, m := range files.Missing() {
		log.StreamMissing += m.Next - m.First
		s.View(func(state *topology.State) {
			if q := state.QueueByID(m.Queue); q != nil && len(log.StreamGaps) < maxShownGaps {
				log.StreamGaps = append(log.StreamGaps, apitypes.StreamGap{Vhost: q.Vhost, Queue: q.Name, First: m.First, Last: m.Next - 1})
			}
		})
	}
}

func (s *Source) Exchanges() (exchanges []apitypes.Exchange) {
	s.View(func(state *topology.State) {
		for _, v := range state.Vhosts() {
			for _, x := range state.Exchanges(v.Name) {
				shown := apitypes.Exchange{Vhost: x.Vhost, Name: x.Name, Type: x.Kind, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: x.Arguments}
				shown.Alternate = x.Alternate
				if applied := state.ExchangePolicies(x.Vhost, x.Name); applied != nil {
					shown.Policy = apitypes.OrNull(applied.Policy)
					if x.Alternate == "" && x.Name != topology.EventExchange {
						shown.Alternate, _ = applied.Definition["alternate-exchange"].(string)
					}
				}
				exchanges = append(exchanges, shown)
			}
		}
	})
	if s.Life.Ready() {
		s.messaging.CountExchanges(exchanges)
	}
	return exchanges
}
