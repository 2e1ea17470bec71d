package amqp091

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/group/queueargs"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Config configures a Server.
type Config struct {
	Name, Version    string          // the broker's name and version
	Ports            map[string]int  // the ports of the broker's listeners, by scheme
	Copies           int             // copies per queue, including this broker's; see SetCopies
	AckQuorum        string          // default ack quorum of queues; "" for the majority
	DefaultQueueType string          // for vhosts that set none; "" for classic
	MaxMessageSize   int64           // maximum size of a body, in bytes
	ChannelMax       uint16          // maximum number of channels per connection
	FrameMax         uint32          // maximum size of a frame, in bytes
	Heartbeat        time.Duration   // the interval offered to clients
	ConsumerTimeout  time.Duration   // for consumers and queues that set none; 0 for no limit
	HandshakeTimeout time.Duration   // default 10 s
	MaxConnections   int             // 0 for no limit
	Sockets          *sockets.Limit  // limits all sockets, even before login; nil for no limit
	MaxHeld          int64           // maximum bytes in unfinished messages and open transactions; default 256 MiB
	Slots            int             // how many connections may use a processor at once; 0 for the default of slots.New
	Pause            *pause.Detector // nil for a single broker, whose deliveries are never reassigned
	SyncsAlways      bool            // whether the log syncs each write before the write counts as durable
	Logger           *slog.Logger
	Cluster          Cluster
	// Group returns the handle to a group, or nil if this broker can't reach it.
	Group func(entry.GroupID) Group
	// Leads is used as topology.Message.IsLocal. It runs while the topology is locked, and may be nil.
	Leads func(*topology.Queue) bool
	// Replay copies the history of a new binding's source to the binding's destination. It returns
	// the number of copied messages, also with an error.
	Replay func(context.Context, *topology.Binding) (uint64, error)
	// AwaitAlarm waits briefly for an alarm to end. It describes the alarm that remains, or returns "".
	AwaitAlarm func(context.Context) string
	// Bodies returns a reader of message bodies for one goroutine. The reader releases the goroutine's
	// processor slot while it is blocked. ctx cancels the reader's waits for other brokers.
	Bodies func(ctx context.Context, slot *slots.Slot) Bodies
	// Unique maps n to a number that no other broker of the cluster uses.
	Unique func(n uint64) uint64
	// CallContext bounds how long an AMQP method may wait for other brokers. The context's cause
	// explains a timeout. By default there is no timeout.
	CallContext boundContext
}

// Cluster is the server's view of the other brokers. Its methods must not block.
type Cluster interface {
	// ClientAddresses returns the URLs at which the given client can reach the cluster's brokers. It
	// returns no URLs for a standalone broker.
	ClientAddresses(client net.Addr) []any
	// UseElsewhere returns the connections and channels that a vhost or user has on other brokers.
	UseElsewhere(topology.LimitOf) topology.Use
	// AnnounceSoon is called when this broker's number of connections or channels changes for a vhost
	// or user that has limits.
	AnnounceSoon()
}

// churn counts the connections and channels that were opened and closed, and the queues that were
// declared, since the broker started.
type churn struct {
	opened, closed                 atomic.Uint64 // connections
	channelsOpened, channelsClosed atomic.Uint64
	queuesDeclared                 atomic.Uint64
	replayed                       atomic.Uint64 // messages of recent histories
	types                          exchangeTypeCounts
}

// Server accepts AMQP connections and serves them until it is stopped.
type Server struct {
	metadata       Metadata
	config         Config
	log            *slog.Logger
	quorums        atomic.Pointer[queueargs.AckQuorums]
	properties     amqp.Table // the server properties for connection.start
	connections    *connections
	usage          usage
	counts         churn
	slots          *slots.Slots
	closingSockets *closingSockets
	windows        sharedWindows
	held           heldMemory
	routes         atomic.Int64 // bytes in the route caches of all connections
	exchanges      countedExchanges
	incidents      incidents
	ignored        ignoredArguments
	refusedAt      atomic.Int64 // when a refused socket was last logged, in Unix seconds
	// The number of channels and of consumers created so far.
	channels, consumers atomic.Uint64

	mu struct {
		sync.Mutex
		stopping  bool
		listeners map[net.Listener]struct{}
		sockets   map[net.Conn]struct{} // including sockets still in the handshake
	}
	serving sync.WaitGroup // listeners and connections
}

// New returns a server for the topology and the queues that metadata provides.
func New(metadata Metadata, config Config) *Server {
	config.HandshakeTimeout = cmp.Or(config.HandshakeTimeout, 10*time.Second)
	if config.CallContext == nil {
		config.CallContext = context.WithCancel
	}
	s := &Server{
		metadata: metadata, config: config, log: config.Logger,
		properties:  serverProperties(config),
		connections: newConnections(config.MaxConnections), slots: slots.New(config.Slots),
	}
	s.SetCopies(config.Copies)
	s.held.limit = cmp.Or(config.MaxHeld, defaultMaxHeld)
	s.held.contents.maxBytes, s.held.bodies.maxBytes = s.held.limit/2, s.held.limit
	s.held.bodies.writes.deadlines = make(map[*writer]time.Time)
	s.closingSockets = newClosingSockets(s.slots, config.Sockets)
	s.mu.listeners = make(map[net.Listener]struct{})
	s.mu.sockets = make(map[net.Conn]struct{})
	return s
}

// SetCopies sets the number of copies of each queue. When that number changes, call SetCopies before
// the topology's version changes, because connections cache their routes until the next version.
func (s *Server) SetCopies(n int) {
	quorums := queueargs.NewAckQuorums(n, s.config.AckQuorum)
	s.quorums.Store(&quorums)
}

// newChannelID and newConsumerID return ids that are unique in the cluster.
func (s *Server) newChannelID() queue.ChannelID {
	return queue.ChannelID(s.config.Unique(s.channels.Add(1)))
}

func (s *Server) newConsumerID() queue.ConsumerID {
	return queue.ConsumerID(s.config.Unique(s.consumers.Add(1)))
}

// Serve accepts connections on l until l fails or the server stops, and then closes l.
// It returns nil after Stop.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.mu.stopping {
		s.mu.Unlock()
		return l.Close()
	}
	s.mu.listeners[l] = struct{}{}
	s.serving.Add(1)
	s.mu.Unlock()
	defer s.serving.Done()
	defer l.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	pause := time.Duration(0)
	for {
		socket, err := l.Accept()
		if err == nil {
			pause = 0
			s.start(ctx, socket)
			continue
		}
		if s.stopping() {
			return nil
		}
		var temporary net.Error
		if errors.Is(err, net.ErrClosed) || !errors.As(err, &temporary) {
			return fmt.Errorf("accept: %w", err)
		}
		// Most likely no file descriptors are left. Wait until some are freed.
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		s.log.Warn("accept failed", "err", err, "retry in", pause)
		timer := time.NewTimer(pause)
		<-timer.C
	}
}

func (s *Server) stopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.stopping
}

// start serves a new connection on a goroutine of its own.
func (s *Server) start(ctx context.Context, socket net.Conn) {
	s.mu.Lock()
	if s.mu.stopping {
		s.mu.Unlock()
		socket.Close()
		return
	}
	if !s.config.Sockets.Add(socket) {
		s.mu.Unlock()
		socket.Close()
		s.noRoom()
		return
	}
	s.mu.sockets[socket] = struct{}{}
	s.serving.Add(1)
	s.mu.Unlock()
	go func() {
		defer s.serving.Done()
		s.ServeConn(ctx, socket)
		if !s.closingSockets.has(socket) {
			s.config.Sockets.Remove(socket)
		}
		s.mu.Lock()
		delete(s.mu.sockets, socket)
		s.mu.Unlock()
	}()
}

// noRoom logs that a socket was refused, at most once a minute.
func (s *Server) noRoom() {
	now := time.Now().Unix()
	if last := s.refusedAt.Load(); now-last >= 60 && s.refusedAt.CompareAndSwap(last, now) {
		s.log.Warn("no room for more sockets: clients are turned away", "connections", s.connections.count(), "limit", s.config.MaxConnections)
	}
}

// ServeConn serves one connection until it has ended.
func (s *Server) ServeConn(ctx context.Context, socket net.Conn) {
	s.counts.opened.Add(1)
	s.newConnection(socket).serve(ctx)
	s.counts.closed.Add(1)
}

func (s *Server) newConnection(socket net.Conn) *connection {
	name := connName(socket)
	c := &connection{
		server: s, socket: socket, name: name, id: generatedName(""), started: time.Now(),
		log: s.log.With("connection", name), reader: amqp.NewReader(socket, handshakeFrameMax),
		writerDone: make(chan struct{}), slot: slots.Slot{Of: s.slots},
	}
	if c.isLocalLink() {
		c.log = slog.New(quietHandler{c.log.Handler()})
	}
	c.outbox.init()
	c.timeouts.Init(timedConnection{c})
	return c
}

// Stop closes the listeners, closes every connection with 320 CONNECTION_FORCED and the reason, and
// waits until all connections have ended. If ctx ends first, Stop closes their sockets. Once a
// connection has ended, Stop does not wait for the client to close its side of the socket.
func (s *Server) Stop(ctx context.Context, reason string) {
	defer s.closingSockets.close()
	s.mu.Lock()
	s.mu.stopping = true
	for l := range s.mu.listeners {
		l.Close()
	}
	s.mu.Unlock()
	s.CloseAll(reason)
	s.closeHandshakes()
	done := make(chan struct{})
	go func() {
		s.serving.Wait()
		close(done)
	}()
	select {
	case <-done:
		return
	case <-ctx.Done():
	}
	for _, c := range s.connections.list() {
		c.abort(context.Cause(ctx))
	}
	s.closeHandshakes()
	// The sockets are closed, so a connection can now be blocked only by a group's loop, and only if
	// the disk hangs. The wait is bounded, because a broker that can't stop is worse than one that
	// leaks a goroutine.
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
		s.log.Error("connections did not end in time", "count", s.connections.count())
	}
}

// closeHandshakes closes the sockets whose connections are not open yet.
func (s *Server) closeHandshakes() {
	open := make(map[net.Conn]bool)
	for _, c := range s.connections.list() {
		open[c.socket] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for socket := range s.mu.sockets {
		if !open[socket] {
			socket.Close()
		}
	}
}
