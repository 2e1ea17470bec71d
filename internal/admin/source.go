package admin

import (
	"context"
	"errors"
	"net"
	"time"
)

// ErrNotFound is what a Source returns for a thing that is not there.
var ErrNotFound = errors.New("admin: not found")

// ErrRefused is what a Source wraps for what can't be done as things are.
var ErrRefused = errors.New("admin: refused")

// ErrNotReady is what an Authenticator wraps with the reason while it can't know who may enter.
var ErrNotReady = errors.New("admin: not ready")

// Authenticator decides who may use the HTTP side.
type Authenticator interface {
	// Authenticate returns nil if the password is the user's and the user may
	// come from remote (guest may from loopback only). The error's text is for
	// the log, never for the client, and there already if it is base.Logged. It is
	// called once a request, from many goroutines, and may wait until ctx ends. It wraps
	// base.ErrLoginUnchecked if the password may be right.
	Authenticate(ctx context.Context, user, password string, remote net.Addr) error
	// Admit returns nil if the user may come from there.
	Admit(user string, remote net.Addr) error
	// SessionKey is what all brokers sign sessions with, "" if there is none. With create one is made then.
	SessionKey(ctx context.Context, create bool) (string, error)
	// EndSessions ends all of a user's sessions, at all brokers.
	EndSessions(ctx context.Context, user string) error
	// Opened is ErrNotReady with the reason while nothing is known yet, nil after that.
	Opened() error
}

// Source is what the HTTP side shows and can do. Methods are called from many
// goroutines at once and must not wait for the disk, nor for other brokers
// longer than a moment; the slices they return belong to the caller. Lists need
// no order: admin sorts them.
type Source interface {
	// Healthy is nil while the broker works; else it says what is broken for
	// good (a failed disk write), so that a supervisor restarts it.
	Healthy() error
	// Ready is nil while clients can be served; else it says what it waits for.
	Ready() error

	Node() Node
	// Totals are of the queues that it is given, and of all else.
	Totals([]Queue) Totals
	Log() LogStats
	Groups() []Group
	// Cluster is the brokers and the changes of leaders as this one sees them.
	Cluster() Cluster
	// Transfer has a broker lead a group, and returns when it does. ErrNotFound
	// if there is no such group, ErrRefused if it can't be; another error says
	// that it did not come to it in time.
	Transfer(ctx context.Context, group uint32, to string) error
	// Replace lets a broker that has lost its data take part again, as a new
	// member, and returns when it is one of all groups. ErrNotFound and ErrRefused
	// as for Transfer.
	Replace(ctx context.Context, broker string) error
	// Drain has everything move away from a broker, as far as there are others to take it; Undrain
	// gives it its share again. Remove drains it and then takes it out of the cluster for good.
	// Resize says how many brokers have each queue, and how many queue groups there are; 0 leaves
	// a number as it is. Place says which brokers have a queue group, the first of which leads it; without
	// any the cluster chooses them. All return once it is decided: Shares shows how far it is. ErrNotFound
	// and ErrRefused as for Transfer.
	Drain(ctx context.Context, broker string) error
	Undrain(ctx context.Context, broker string) error
	Remove(ctx context.Context, broker string) error
	Resize(ctx context.Context, copies, groups int) error
	Place(ctx context.Context, group uint32, brokers []string) error
	// MoveQueue has a queue go to another group, and returns when its clients use it there.
	MoveQueue(ctx context.Context, vhost, queue string, group uint32) error
	// OpenCluster has others be able to join a broker that is alone.
	OpenCluster(ctx context.Context, o Opening) error
	// Shares are what the brokers have of the groups, and what is yet to move.
	Shares() Shares

	Access
	Rules
	Importer
	Backups
	Others
	Messages
	Queues() []Queue // in any order
	// LedQueues returns the queues that this broker leads, for Prometheus. Their Counters begin when the broker began
	// to lead them, or a rate would spike when a queue comes back. The Counters of a Stale one must not be shown.
	LedQueues() []Queue
	// QueueNames are all of them, by vhost and name. The list is shared: nobody may change it.
	QueueNames() []QueueName
	// Describe returns those of some queues that there are still, in their order.
	Describe([]QueueName) []Queue
	// Queue returns one queue and its consumers.
	Queue(vhost, name string) (Queue, []Consumer, error)
	// Holders are those of this broker's channels that have unacked messages of a queue.
	Holders(vhost, queue string) []Holder
	Exchanges() []Exchange
	// Route finds the queues that a message would go to, in the order of their names.
	// It returns an error for a CC or BCC header that is not a list.
	Route(vhost, exchange, key string, headers map[string]any) ([]string, error)
	Bindings() []Binding // in any order
	// BindingsTo returns the bindings to one queue or exchange, in any order.
	BindingsTo(vhost, destination string, toExchange bool) []Binding
	// Connect opens an AMQP connection to the broker for a client of the HTTP side, which has let the user in.
	Connect(client net.Addr, user string) (net.Conn, error)

	Connections() []Connection
	// CloseConnection closes the connection of that name with 320
	// CONNECTION_FORCED and the reason as its text. ErrNotFound if there is none.
	CloseConnection(name, reason string) error
	Channels() []Channel
	Consumers() []Consumer
}

// Node is one broker.
type Node struct {
	Name      string
	Started   time.Time
	Listeners []Listener

	MemoryUsed    int64 // bytes
	MemoryLimit   int64 // bytes; 0 is no limit
	MemoryAlarm   bool
	DiskFree      int64 // bytes left where the data directory lies
	DiskFreeLimit int64 // bytes; 0 is no limit
	DiskAlarm     bool
	DataDirectory string

	FilesOpen int // file descriptors in use; 0 if unknown
	FilesMax  int // limit of file descriptors; 0 if unknown

	SocketsMax      int       // connections that clients may have open; 0 if there is no bound
	CertificateEnds time.Time // when the first certificate of the listeners expires; zero without TLS
}

// Listener is an address that the broker accepts connections on.
type Listener struct {
	Protocol string // "amqp", "amqp/ssl", "http"
	Address  net.Addr
}

// Counters count messages since the broker's start.
type Counters struct {
	Publish          uint64 // messages published
	Confirm          uint64 // messages confirmed to their publishers
	ReturnUnroutable uint64 // mandatory messages returned
	DropUnroutable   uint64 // other messages that had nowhere to go
	Deliver          uint64 // deliveries to consumers that acknowledge
	DeliverNoAck     uint64 // deliveries to consumers that do not
	Get              uint64 // basic.get with acknowledgement
	GetNoAck         uint64 // basic.get without
	GetEmpty         uint64 // basic.get that found nothing
	Redeliver        uint64 // of Deliver and Get, those that were repeated
	Ack              uint64 // messages acknowledged
}

// Add adds other counters to these.
func (c *Counters) Add(other *Counters) {
	c.Publish += other.Publish
	c.Confirm += other.Confirm
	c.ReturnUnroutable += other.ReturnUnroutable
	c.DropUnroutable += other.DropUnroutable
	c.Deliver += other.Deliver
	c.DeliverNoAck += other.DeliverNoAck
	c.Get += other.Get
	c.GetNoAck += other.GetNoAck
	c.GetEmpty += other.GetEmpty
	c.Redeliver += other.Redeliver
	c.Ack += other.Ack
}

// DeliverGet is the number of messages that left for a client in any way.
func (c Counters) DeliverGet() uint64 { return c.Deliver + c.DeliverNoAck + c.Get + c.GetNoAck }

// MessageSizes are bounds by which published messages are counted, in bytes of their bodies. Those of a
// size are counted with the next bound that isn't below it, and larger ones behind the last.
var MessageSizes = [...]int64{100, 1e3, 1e4, 1e5, 1e6, 1e7, 5e7, 1e8}

// Published says more of what Counters.Publish counts.
type Published struct {
	Confirmable uint64 // on channels with confirms
	Routed      uint64 // queues that messages went to
	Bytes       uint64 // of bodies
	Sizes       [len(MessageSizes) + 1]uint64
}

// Add adds what others have published.
func (p *Published) Add(other *Published) {
	p.Confirmable += other.Confirmable
	p.Routed += other.Routed
	p.Bytes += other.Bytes
	for i, n := range other.Sizes {
		p.Sizes[i] += n
	}
}

// Totals are the counts of the whole broker.
type Totals struct {
	Counters
	Published
	BytesIn, BytesOut uint64 // of all connections that there have been

	Duplicates uint64 // publishes that their producer had published before
	TooOld     uint64 // publishes refused for being too far below their producer's highest

	ConnectionsOpened, ConnectionsClosed          uint64
	ChannelsOpened, ChannelsClosed                uint64
	QueuesDeclared, QueuesCreated, QueuesDeleted  uint64
	Connections, Channels, Consumers              int
	Vhosts, Exchanges, Queues, Bindings           int
	MessagesReady, MessagesUnacked, MessagesBytes uint64
}

// LogStats describe the write-ahead log.
type LogStats struct {
	DiskBytes   int64 // bytes of all segments on disk
	LiveBytes   int64 // of those, bytes of entries still needed
	Segments    int
	Compactions uint64
}

// Queue is a queue with its counts.
type Queue struct {
	Vhost, Name                    string
	Durable, Exclusive, AutoDelete bool
	Arguments                      map[string]any
	Applied                        Applied
	Type                           string // "classic" or "quorum", as declared
	AckQuorum                      string
	Group                          uint32
	Node                           string   // the broker that leads it, or holds it in memory
	Members                        []string // brokers that hold a copy
	Owner                          string   // connection name of an exclusive queue, else ""
	State                          string   // "running", …
	IdleSince                      time.Time
	Oldest                         time.Time // when the oldest message came; zero if there is none, or it is not known

	Ready, Unacked           uint64 // messages
	ReadyBytes, UnackedBytes uint64 // bytes of their bodies and properties
	Consumers                int
	Counters
	// Stale is set if the leader did not answer: the Counters are the last known ones.
	Stale bool
	// Epoch changes with the queue's leader or group. Such a change may leave some deliveries and acks uncounted.
	Epoch uint64
}

// Consumer is one consumer of a queue.
type Consumer struct {
	Vhost, Queue  string
	Tag           string
	Channel       string // name of its channel
	ChannelNumber int
	Connection    string // name of its connection
	Client        string // what its client calls that, "" for nothing
	User          string
	PeerHost      string
	PeerPort      int
	NoAck         bool
	Exclusive     bool
	Prefetch      uint32
	Arguments     map[string]any
}

// Holder is a channel that has messages of a queue and has not settled them.
type Holder struct {
	Channel       string // its name
	ChannelNumber int
	Connection    string // name of its connection
	Client        string // what its client calls that, "" for nothing
	User          string
	PeerHost      string
	PeerPort      int
	Messages      uint64
	Since         time.Time // about when the first of them was delivered
}

// QueueName names a queue, or an exchange.
type QueueName struct{ Vhost, Name string }

// Exchange is an exchange.
type Exchange struct {
	Vhost, Name, Kind             string
	Durable, AutoDelete, Internal bool
	Arguments                     map[string]any
	Applied                       Applied
	PublishIn, PublishOut         uint64 // messages in, and out to queues and exchanges
}

// Binding leads from an exchange to a queue or to another exchange.
type Binding struct {
	Vhost, Source, Destination string
	ToExchange                 bool
	RoutingKey                 string
	Arguments                  map[string]any
	// EncodedArguments orders bindings that differ only in their arguments.
	EncodedArguments string
}

// Connection is a client's connection.
type Connection struct {
	Name             string // "127.0.0.1:54084 -> 127.0.0.1:5672"
	Vhost, User      string
	AuthMechanism    string // "PLAIN", …
	State            string // "running", "blocked", "blocking", "closing"
	Host             string // the broker's end
	Port             int
	PeerHost         string // the client's end
	PeerPort         int
	TLSVersion       string // "" without TLS
	TLSCipher        string
	PeerCertificate  string // subject of the client's certificate, "" if it sent none
	ConnectedAt      time.Time
	Heartbeat        time.Duration
	FrameMax         uint32
	ChannelMax       int
	Channels         int
	ClientProperties map[string]any
	BytesIn          uint64
	BytesOut         uint64
	FramesIn         uint64
	FramesOut        uint64
}

// Channel is a channel of a connection.
type Channel struct {
	Name           string // "127.0.0.1:54084 -> 127.0.0.1:5672 (1)"
	Number         int
	Connection     string // name of its connection
	Client         string // what its client calls that, "" for nothing
	PeerHost       string
	PeerPort       int
	Vhost, User    string
	State          string // "running", "flow", …
	Confirm        bool
	Transactional  bool
	Prefetch       uint32 // of consumers to come
	GlobalPrefetch uint32 // shared by all of the channel's consumers
	Consumers      int
	Unacked        uint64 // messages delivered and not yet acknowledged
	Unconfirmed    uint64 // messages published and not yet confirmed
	Uncommitted    uint64 // messages published in the open transaction
	AcksPending    uint64 // acknowledgements in the open transaction
	IdleSince      time.Time
	Counters
}
