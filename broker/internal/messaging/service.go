package messaging

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/incidents"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/stamps"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/queue"
)

// Config configures a Service.
type Config struct {
	Name             string          // the broker's name
	Replicas         int             // replicas per queue, including this broker's; see SetReplicas
	AckQuorum        string          // default ack quorum of queues; "" for the majority
	DefaultQueueType string          // for vhosts that set none; "" for classic
	EventVhost       string          // in which users need no tag to bind to the event exchange; "" for none
	MaxMessageSize   int64           // maximum size of a body, in bytes
	Stamps           *stamps.Stamper // nil if publishes get no stamps
	ConsumerTimeout  time.Duration   // for consumers and queues that set none; 0 for no limit
	PublishTimeout   time.Duration   // how long a publish waits for a refresh of the topology; 0 or less for no limit
	MaxConnections   int             // 0 for no limit
	ConnectionPlaces int             // see sockets.Shares.Places; 0 if TLS doesn't lower MaxConnections
	ReplayRate       int64           // bytes per second and processor for streams' old messages; 0 or less for no limit
	MaxHeld          int64           // maximum bytes in unfinished messages and open transactions; default 256 MiB
	Slots            int             // how many connections may use a processor at once; 0 for the default of slots.New
	Pause            *pause.Detector // notices that this process was suspended (stale.go); nil for a single broker
	SyncsAlways      bool            // whether the log syncs each write before the write counts as durable
	PausesMinority   func() bool     // whether the broker disconnects its clients (SendAway) when it is partitioned
	Cluster          Cluster
	Clients          ClientObserver // nil for none
	// Group returns the handle to a group, or nil if this broker can't reach it.
	Group func(entry.GroupID) Group
	// Bound limits the size of a subscriber's queue in this broker's memory: see subscriber.go. It is nil if there
	// is no limit.
	Bound func(entry.QueueID, Subscriber)
	// IsNearWatermark reports whether this broker's memory alarm may come soon. It may be nil.
	IsNearWatermark func() bool
	// Leads reports whether this broker leads a queue, for exchanges that prefer local queues. It runs while the
	// topology is locked, and may be nil.
	Leads func(*topology.Queue) bool
	// Replay copies the recent messages that a new binding's exchange keeps to the binding's destination. It returns
	// the number of copied messages, also with an error.
	Replay func(context.Context, *topology.Binding) (uint64, error)
	// CopyToMissed gives messages that a history has stored to the queues that were bound since their routing.
	CopyToMissed func(context.Context, []topology.Entrant) error
	// AwaitAlarm waits briefly for an alarm to end. It describes the alarm that remains, or returns "".
	AwaitAlarm func(context.Context) string
	// Bodies returns a reader of message bodies for one goroutine. The reader releases the goroutine's
	// processor slot while it is blocked. ctx cancels the reader's waits for other brokers.
	Bodies func(ctx context.Context, slot *slots.Slot) Bodies
	// Stream returns a reader that begins at an offset, and not before a time in milliseconds of the Unix epoch.
	Stream func(g entry.GroupID, q entry.QueueID, offset uint64, since int64) streams.Reader
	// Clock gives the date for due times and for a stream's consumers, and the age of those consumers. It may be nil.
	Clock *clustertime.Clock
	// CatchUp waits until this broker knows all changes of the topology so far. Only the stream protocol needs it.
	CatchUp func(context.Context) error
	// Enqueues returns a number that grows while the broker's replicas of queues get messages. ReplayRate applies
	// only during that time.
	Enqueues func() uint64
	// Tap holds the running traces of messages, and may be nil. Firehose publishes a copy of a published or
	// delivered message, for operators who watch a vhost's traffic; it neither blocks nor keeps the bytes.
	Tap      *traces.Tap
	Firehose func(traces.Copy)
	// Unique maps n to a number that no other broker of the cluster uses.
	Unique func(n uint64) uint64
	// CallContext bounds how long a request may wait for other brokers. The context's cause
	// explains a timeout. By default there is no timeout.
	CallContext boundContext
	// IsLate reports whether changes of the topology don't wait for this broker, because it is sick. It may be nil.
	IsLate func() bool
	// AbsentReplicas returns the brokers that have a replica of a group, but store nothing now. It may be nil.
	AbsentReplicas func(entry.GroupID) []string
}

// churn counts the connections and channels that were opened and closed since the broker started, and the slow subscribers.
type churn struct {
	opened, closed                 atomic.Uint64 // connections
	channelsOpened, channelsClosed atomic.Uint64
	slowSubscribers, slowMessages  atomic.Uint64 // subscribers that exceeded Config.Bound, and their dropped messages
}

// Service serves a broker's clients, whatever their protocol. Its methods are safe from any goroutine.
type Service struct {
	metadata    Metadata
	config      Config
	quorums     atomic.Pointer[queueargs.AckQuorums]
	connections *connections
	usage       usage
	memoryAlarm atomic.Bool
	passed      [passages]atomic.Int64 // bytes accepted despite the current alarm, by kind of message (Passage)
	counts      churn
	slots       *slots.Slots
	exit        slots.Door // limits how many connections with broken sockets end at a time
	windows     outbox.SharedWindows
	replays     streams.Replays
	held        heldMemory
	routing     routing.Broker
	incidents   incidents.Log
	declaring   declare.Broker
	publishing  publishBroker
	tracing     traceBroker
	deletions   deletionWatches
	// hadStreamReader saves a broker without streams the search for their readers.
	hadStreamReader atomic.Bool
	lastLoss        lastLoss
	// The number of channels and of consumers created so far.
	channels, consumers atomic.Uint64
}

// New returns a service for the topology and the queues that metadata provides.
func New(metadata Metadata, config Config) *Service {
	if config.CallContext == nil {
		config.CallContext = context.WithCancel
	}
	s := &Service{metadata: metadata, config: config, connections: newConnections(config.MaxConnections, config.ConnectionPlaces), exit: slots.NewDoor(), slots: slots.New(config.Slots)}
	s.SetReplicas(config.Replicas, config.Replicas)
	s.routing = routing.Broker{
		Metadata: metadata, Cluster: config.Cluster, Quorums: &s.quorums, Memory: &s.held.Routes,
		PublishTimeout: config.PublishTimeout, Leads: config.Leads, IsLate: config.IsLate, DeclareQueue: s.declareOwnQueue,
	}
	s.declaring = declare.Broker{
		Metadata: metadata, Quorums: &s.quorums, DefaultQueueType: config.DefaultQueueType, Replay: config.Replay, AwaitAlarm: config.AwaitAlarm,
		EventVhost:  config.EventVhost,
		IsConnected: func(id string) bool { return s.connections.owner(id) != nil },
	}
	s.publishing = publishBroker{
		maxMessageSize: config.MaxMessageSize, quorums: &s.quorums, topology: metadata, held: &s.held, incidents: &s.incidents,
		clock: config.Clock, stamps: config.Stamps,
	}
	s.tracing = traceBroker{tap: config.Tap, firehose: config.Firehose, topology: metadata, leads: config.Leads}
	s.replays = streams.Replays{Rate: config.ReplayRate, Enqueues: config.Enqueues}
	s.held.SetLimits(cmp.Or(config.MaxHeld, defaultMaxHeld))
	s.held.bodies.Budget = &s.held.Outgoing
	s.held.bodies.writes.deadlines = make(map[*writer]time.Time)
	return s
}

// SetReplicas sets the number of replicas of each queue, and the highest ack quorum that clients may ask for. When they
// change, call SetReplicas before the topology's version changes, because connections cache their routes until the next
// version.
func (s *Service) SetReplicas(n, highestQuorum int) {
	quorums := queueargs.NewAckQuorums(n, s.config.AckQuorum).Accepting(highestQuorum)
	s.quorums.Store(&quorums)
}

// newChannelID and newConsumerID return ids that are unique in the cluster.
func (s *Service) newChannelID() queue.ChannelID {
	return queue.ChannelID(s.config.Unique(s.channels.Add(1)))
}

func (s *Service) newConsumerID() queue.ConsumerID {
	return queue.ConsumerID(s.config.Unique(s.consumers.Add(1)))
}

// Slots returns the slots that all connections share. A protocol needs them for work outside a connection.
func (s *Service) Slots() *slots.Slots { return s.slots }

// CountOpened counts a socket that a protocol has accepted, whether or not its client logs in.
func (s *Service) CountOpened() { s.counts.opened.Add(1) }

// CountClosed counts the end of a socket for which CountOpened was called.
func (s *Service) CountClosed() { s.counts.closed.Add(1) }

// Greeting is what a protocol may tell a client before the login.
type Greeting struct {
	ClusterName string
	ClusterID   string   // "" if the broker belongs to no cluster yet
	ForLinks    []string // the features that the cluster offers to links, such as entry.IdentityCapability
}

// Greeting returns the current greeting.
func (s *Service) Greeting() (g Greeting) {
	s.metadata.View(func(state *topology.State) {
		g.ClusterName = cmp.Or(state.ClusterName(), s.config.Name)
		if members := state.Members(); members != nil {
			g.ClusterID = fmt.Sprintf("%016x", members.Cluster)
		}
	})
	g.ForLinks = append(g.ForLinks, entry.LinkProducerCapability, entry.LinkChecksumCapability, entry.LinkReturnsCapability)
	if s.metadata.FormatLevel() >= topology.LimitRuleLevel {
		g.ForLinks = append(g.ForLinks, entry.WithinLimitsCapability, entry.ReloadCapability)
	}
	if s.identifies() {
		g.ForLinks = append(g.ForLinks, entry.IdentityCapability)
	}
	return g
}
