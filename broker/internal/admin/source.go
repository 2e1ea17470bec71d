package admin

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/internal/figures"
)

// ErrNotFound is returned by a Source when an object does not exist.
var ErrNotFound = errors.New("admin: not found")

// ErrRefused is wrapped by a Source when the current state does not allow an operation.
var ErrRefused = errors.New("admin: refused")

// ErrNotReady is wrapped by an Authenticator, with a reason, while it can't check logins yet.
var ErrNotReady = errors.New("admin: not ready")

// Authenticator decides who may use the HTTP side.
type Authenticator interface {
	// Authenticate returns nil if the password is correct and the user may connect from remote (guest
	// only from loopback). It is called once per request, from many goroutines, and may block until
	// ctx ends.
	//
	// The error's text is for the log, never for the client; a base.Logged error is already logged.
	// The error wraps base.ErrLoginUnchecked if the password was not checked.
	Authenticate(ctx context.Context, user, password string, remote net.Addr) error
	// Admit returns nil if the user may connect from remote.
	Admit(user string, remote net.Addr) error
	// SessionKey returns the key that all brokers sign sessions with. If there is none, it creates
	// one if create is set, and returns "" otherwise.
	SessionKey(ctx context.Context, create bool) (string, error)
	// EndSessions ends all of a user's sessions, at all brokers.
	EndSessions(ctx context.Context, user string) error
	// Opened returns ErrNotReady with a reason until the broker knows its users, and nil afterwards.
	Opened() error
}

// Source provides the data and the operations of the HTTP API. Its methods are called concurrently.
// They must not wait for the disk, and only briefly for other brokers. Returned slices belong to
// the caller and need not be sorted.
type Source interface {
	// Healthy returns nil while the broker works. It returns an error after a permanent failure, such
	// as a failed disk write, so that a supervisor restarts the broker.
	Healthy() error
	// Ready returns nil while the broker can serve clients, else an error that says what it waits
	// for.
	Ready() error

	Node() Node
	// Totals returns the broker's totals. The sums over queues cover only the given queues.
	Totals([]Queue) figures.Totals
	Log() LogStats
	Groups() []Group
	// Cluster returns this broker's view of the members and of leader changes.
	Cluster() Cluster
	// Transfer hands a group's leadership to a broker, and returns once that broker leads. It returns
	// ErrNotFound for an unknown group, and ErrRefused if the transfer is impossible. Any other error
	// means that the transfer did not finish in time.
	Transfer(ctx context.Context, group uint32, to string) error
	// Replace readmits a broker that has lost its data as a new member, and returns once it has
	// joined all groups. Errors are as for Transfer.
	Replace(ctx context.Context, broker string) error
	// The next five methods return once the change is committed; Shares shows the progress. Errors
	// are as for Transfer.
	//   - Drain moves copies and leadership off a broker, as far as other brokers can take them.
	//   - Undrain gives the broker its share again.
	//   - Remove drains the broker and then removes it from the cluster permanently.
	//   - Resize sets the number of copies and of queue groups; 0 leaves a number unchanged.
	//   - Place assigns a queue group to brokers, leader first. Given none, the cluster chooses.
	Drain(ctx context.Context, broker string) error
	Undrain(ctx context.Context, broker string) error
	Remove(ctx context.Context, broker string) error
	Resize(ctx context.Context, copies, groups int) error
	Place(ctx context.Context, group uint32, brokers []string) error
	// MoveQueue moves a queue to another group, and returns once its clients use the new group.
	MoveQueue(ctx context.Context, vhost, queue string, group uint32) error
	// OpenCluster lets other brokers join a standalone broker.
	OpenCluster(ctx context.Context, o Opening) error
	// Shares returns how the groups are spread over the brokers, and how many copies must still move.
	Shares() Shares

	Access
	Rules
	Importer
	Backups
	Others
	Messages
	Queues() []Queue // in any order
	// LedQueues returns the queues that this broker leads, for Prometheus. Their Counters start when
	// the broker became leader; otherwise a rate would spike when leadership comes back. The Counters
	// of a Stale queue must not be shown.
	LedQueues() []Queue
	// QueueNames returns the names of all queues, sorted by vhost and name. The list is shared and
	// must not be modified.
	QueueNames() []QueueName
	// Describe returns the named queues in the same order, omitting deleted ones.
	Describe([]QueueName) []Queue
	// Queue returns one queue and its consumers.
	Queue(vhost, name string) (Queue, []Consumer, error)
	// Holders returns this broker's channels that hold unacked messages of a queue.
	Holders(vhost, queue string) []Holder
	Exchanges() []Exchange
	// Route finds the queues that a message would go to, in the order of their names.
	// It returns an error for a CC or BCC header that is not a list.
	Route(vhost, exchange, key string, headers map[string]any) ([]string, error)
	Bindings() []Binding // in any order
	// BindingsTo returns the bindings to one queue or exchange, in any order.
	BindingsTo(vhost, destination string, toExchange bool) []Binding
	// Connect opens an AMQP connection to the broker for an already authenticated HTTP client.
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
	DiskFree      int64 // free bytes on the data directory's file system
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
	Oldest                         time.Time // arrival of the oldest message; zero if the queue is empty or the time unknown

	Ready, Unacked           uint64 // messages
	ReadyBytes, UnackedBytes uint64 // bytes of their bodies and properties
	Consumers                int
	figures.Counters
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
	Client        string // client-provided connection name, or ""
	User          string
	PeerHost      string
	PeerPort      int
	NoAck         bool
	Exclusive     bool
	Prefetch      uint32
	Arguments     map[string]any
}

// Holder is a channel that holds unacked messages of a queue.
type Holder struct {
	Channel       string // its name
	ChannelNumber int
	Connection    string // name of its connection
	Client        string // client-provided connection name, or ""
	User          string
	PeerHost      string
	PeerPort      int
	Messages      uint64
	Since         time.Time // approximate delivery time of the oldest message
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
	Client         string // client-provided connection name, or ""
	PeerHost       string
	PeerPort       int
	Vhost, User    string
	State          string // "running", "flow", …
	Confirm        bool
	Transactional  bool
	Prefetch       uint32 // for new consumers
	GlobalPrefetch uint32 // shared by all of the channel's consumers
	Consumers      int
	Unacked        uint64 // messages delivered and not yet acknowledged
	Unconfirmed    uint64 // messages published and not yet confirmed
	Uncommitted    uint64 // messages published in the open transaction
	AcksPending    uint64 // acknowledgements in the open transaction
	IdleSince      time.Time
	figures.Counters
}
