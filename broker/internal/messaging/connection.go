package messaging

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/overdue"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// State is the state of a connection.
type State = uint32

// The states of a connection. In the states Closing and Abandoned, only late publishes are accepted: see
// Channel.TakesLatePublishes.
const (
	Running   State = iota
	Closing         // the broker has told the client that it closes the connection
	Abandoned       // the client has closed its socket before all its input was read
	Ended           // nothing more is read or queued for the client
)

// Client describes a client that has logged in.
type Client struct {
	Name        string       // see ConnectionName
	Log         *slog.Logger // names the connection in each line
	User, Vhost string
	Identity    *login.Identity // has the name User; nil for one of the topology's users
	// Properties are shown in the HTTP API. The keys connection_name and product name the client, and the
	// keys in package entry mark links.
	Properties   amqp.Table
	Heartbeat    time.Duration // the client expects output this often; 0 for never
	HearsCancels bool          // Sink.AppendCancelled may be called; otherwise a consumer timeout closes the channel
	// ClientID is the id of an MQTT client. Topic permissions may name it. The broker chooses the producer
	// names of such a client, so they are not stored with its messages, and its queues track them:
	// see queue.AppendTracked.
	ClientID string
	// WholeBodies says that no heartbeat may stand between the pieces of a large body.
	WholeBodies bool
	// InProcess marks the HTTP API and the links. They are exempt from the limits of users and vhosts, so
	// that limits can't lock out the operator.
	InProcess bool
	// Essential exempts a connection of the broker itself from the broker's limit on connections too. A will
	// is due even at that limit.
	Essential bool
}

// ConnectionName returns a connection's name in RabbitMQ's format.
func ConnectionName(local, remote net.Addr) string { return fmt.Sprintf("%s -> %s", remote, local) }

// Connection is a client's connection. The protocol's goroutine that reads the client's input is called
// the reader. It owns all fields, and only it may call the methods, unless noted otherwise.
type Connection struct {
	// These fields are constant.
	service      *Service
	peer         Peer
	log          *slog.Logger
	name         string // "127.0.0.1:54084 -> 127.0.0.1:5672"
	id           string // unique in the cluster; identifies the owner of exclusive queues
	user, vhost  string
	clientID     string
	properties   amqp.Table
	started      time.Time
	heartbeat    time.Duration
	hearsCancels bool
	wholeBodies  bool
	inProcess    bool
	essential    bool
	link         bool // the client is a link: see entry.LinkProperty
	localLink    bool // the client is a link that runs on this broker
	bridge       bool // the client is a migration of this broker: see bridged.go

	freesKeys bool        // the dirty buffers settle messages of a queue that deduplicates
	promises  bool        // AwaitStored is flushing, so no submission may linger or be early
	unrouted  bool        // a publish without a confirm had no route: see TakeRefused
	publishes bool        // the client has published
	exclusive atomic.Bool // the client has declared an exclusive queue; any goroutine may read it
	uncounted bool        // the connection no longer counts toward connection limits

	state          atomic.Uint32
	forced         atomic.Bool // the broker closed the connection, and the client is not at fault
	dropsQueues    atomic.Bool // the connection's exclusive queues are being deleted
	stalls         stalls      // tracks when the reader waits for this broker, not for the client
	cause          atomic.Pointer[string]
	cancelRequests context.CancelFunc
	slot           slots.Slot     // the reader's turn to use a CPU
	writing        sync.WaitGroup // counts the writer
	work           sync.WaitGroup // counts waiting requests and closing channels

	groupBuffers groupBuffers
	dirty        []*groupBuffer // buffers that have ops to submit
	routes       routeCache
	permits      permitCache
	identity     *login.Identity // nil for a user whom the topology alone knows
	grants       *grants         // constant; nil unless the user has own rights
	expiry       *time.Timer     // nil if the login never expires
	relocations  relocations     // tracks queues that are relocated
	tally        tally           // the reader's local counts, which it later adds to the shared counters

	// streamReads has an element for each consumer that holds chunks. It is nil until a consumer reads a stream.
	streamReads chan struct{}

	settled         uint64 // see SetSettled
	linkProperties  []byte // reused by withoutLinkProducer
	delayProperties []byte // see takeDelay
	withSections    []byte // reused by SetPropertiesWith

	outbox outbox
	// Guarded by the outbox's mutex.
	counts       figures.Counters
	published    figures.Published
	consumers    map[queue.ConsumerID]*consumer
	channels     map[*Channel]struct{} // until Channel.Forget
	openChannels int                   // the channels that are not released

	timeouts overdue.Timer[*channelQueue]
	holding  holding
}

// Connect checks that the user may use the vhost and that no limit is reached, and lists the connection.
// The protocol then completes its handshake, and calls Start.
func (s *Service) Connect(client Client, peer Peer) (*Connection, *amqp.Error) {
	c := s.newConnection(client, peer)
	if refusal := c.checkVhost(); refusal != nil {
		return nil, refusal
	}
	if refusal := c.countConnection(); refusal != nil {
		return nil, refusal
	}
	if refusal := s.connections.add(c); refusal != nil {
		c.uncountConnection()
		return nil, refusal
	}
	// The user or the vhost may have been deleted since the first check, so check again. Any later
	// deletion is handled by CloseOrphans, which can now find the connection.
	if refusal := c.checkVhost(); refusal != nil {
		c.Withdraw()
		return nil, refusal
	}
	return c, nil
}

func (s *Service) newConnection(client Client, peer Peer) *Connection {
	c := &Connection{
		service: s, peer: peer, log: client.Log, name: client.Name, id: generatedName(""), user: client.User, vhost: client.Vhost,
		properties: client.Properties, started: time.Now(), heartbeat: client.Heartbeat, hearsCancels: client.HearsCancels,
		clientID: client.ClientID, wholeBodies: client.WholeBodies, inProcess: client.InProcess, essential: client.Essential,
		link: client.Properties[entry.LinkProperty] == true, slot: slots.Slot{Of: s.slots},
	}
	if c.inProcess {
		c.id = topology.BrokerOwnerPrefix + c.id
	}
	if id := client.Identity; id != nil && !id.IsInternal() {
		c.identity = id
		if id.HasOwnRights() {
			c.grants = &grants{given: map[login.Question]bool{{Vhost: c.vhost}: false}} // Connect checks the vhost.
		}
	}
	_, remote := peer.Addresses()
	c.localLink = c.inProcess && remote.Network() == entry.LinkNetwork
	c.bridge = c.localLink && c.properties[entry.BridgeProperty] == true
	c.outbox.init()
	c.timeouts.Init(timedConnection{c})
	return c
}

// checkVhost may wait for a remote backend.
func (c *Connection) checkVhost() (refusal *amqp.Error) {
	exists := false
	c.service.metadata.View(func(s *topology.State) {
		if _, exists = s.Vhost(c.vhost); !exists || c.grants == nil {
			refusal = s.CheckVhost(c.user, c.vhost)
		}
	})
	if exists && c.grants != nil {
		refusal, _ = c.identity.May(context.Background(), login.Question{Vhost: c.vhost})
	}
	return refusal
}

// Start starts the connection's writer. From now until End, the protocol writes only through Send. Start
// returns the context for the client's requests, which ends when the client leaves.
func (c *Connection) Start(ctx context.Context) context.Context {
	name, named := c.properties["connection_name"].(string)
	if !named {
		name, _ = c.properties["product"].(string)
	}
	c.log.Info("connection opened", "user", c.user, "vhost", c.vhost, "client", name)
	ctx, c.cancelRequests = context.WithCancel(ctx)
	w := newWriter(ctx, c)
	c.outbox.started, c.outbox.restart = c.started, func() { c.writing.Go(w.run) }
	c.writing.Go(w.run)
	c.watchExpiry()
	return ctx
}

// State returns the connection's state. Safe from any goroutine.
func (c *Connection) State() State { return c.state.Load() }

// Stalled reports whether the connection waits for something inside this broker, and so doesn't read
// its socket. Safe from any goroutine.
func (c *Connection) Stalled() bool { return c.stalls.now() }

// Turn is the reader's turn to use a CPU (see package slots). The reader must hold it while it handles
// input, and must not hold it while it waits for input.
type Turn struct{ c *Connection }

// Turn returns the reader's turn.
func (c *Connection) Turn() Turn { return Turn{c} }

// Begin waits for the turn.
func (t Turn) Begin() {
	t.c.slot.Begin()
	t.c.relocations.idle.Store(false)
}

// End gives the turn up. REQUIRES: Flush was called after the last publish, because a relocation does
// not wait for a reader that has no turn.
func (t Turn) End() {
	t.c.relocations.idle.Store(true)
	t.c.slot.End()
}

// Unflushed reports whether Flush has something to do.
func (c *Connection) Unflushed() bool { return len(c.dirty)+len(c.tally.entries) > 0 }

// Flush submits the publishes and settlements of all channels. It waits while too much is in flight.
// The reader calls it when it has handled all input that has arrived, so that batches are large.
func (c *Connection) Flush() {
	c.flush()
	c.tally.flush(c)
}

// Attend does the work for which Peer.Interrupt was called. Consumers follow their relocated queues, and
// those that have timed out end.
func (c *Connection) Attend() { c.followQueues() }

// MustPause reports whether the reader must call Pause before it handles its next piece of input.
func (c *Connection) MustPause() bool { return c.outbox.checkRead.Load() }

// Pause waits while an alarm blocks the client, or while the client doesn't read its output.
//
// The client may disconnect meanwhile. Pause then asks the first callback whether the next piece of
// input must be handled before the client's resources are released, as an ack must. If so, Pause
// returns, and MustPause stays true. Otherwise the state becomes Abandoned, and Pause calls the second
// callback, which must call Release.
func (c *Connection) Pause(handleFirst func() bool, release func()) {
	c.flush()
	// Pending output counts toward the memory that the connection holds, because the output stays in
	// memory until the client reads it.
	unread := c.outbox.unread()
	c.Hold(unread)
	defer c.Hold(-unread)
	for again := true; again; {
		var left bool
		c.wait(&c.slot, func() { c.relocations.whileIdle(func() { left = c.outbox.awaitReadable() }) })
		if left && c.State() == Running && handleFirst() {
			return
		}
		if left {
			c.leave(release)
		}
		again = c.followQueues() || left
	}
}

// WaitFor flushes, and calls f, which may wait for another machine. Only this connection waits with it.
func (c *Connection) WaitFor(f func()) {
	c.flush()
	c.wait(&c.slot, func() { c.relocations.whileIdle(f) })
}

// wait calls f and marks the connection as stalled until f returns. f blocks on something inside
// this broker. Meanwhile, the calling goroutine gives up its slot (its turn to use a CPU).
func (c *Connection) wait(slot *slots.Slot, f func()) {
	c.stalls.begin(c)
	slot.ReleaseDuring(f)
	c.holding.touch()
	c.stalls.end()
}
