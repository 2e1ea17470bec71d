package pumps

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// MaxName is the length of an AMQP short string, which holds the names of queues and exchanges.
const MaxName = 255

// MigrationPrefix begins the name of every queue, exchange and consumer that a migration makes for itself.
const MigrationPrefix = "mirrormq.migration."

// IsHelper reports whether a migration has made the named object for itself.
func IsHelper(name string) bool { return strings.HasPrefix(name, MigrationPrefix) }

// End is a link's AMQP 0-9-1 connection to one broker.
type End struct {
	// Connection.Properties holds the broker's server properties.
	Connection *amqp091.Connection
	// Channel is for declarations. A pump, which passes on the messages, opens channels of its own.
	Channel *amqp091.Channel
	URI     string // the URI that answered, without secrets
	Vhost   string
	User    string
	Local   bool // whether the connection goes to this broker, without a socket

	// Shared says that several pumps use the connection at once. A pump that fails then leaves the
	// connection open. Set the field before the first pump runs.
	Shared bool

	owner        *login.Identity // nil unless the end is local
	Socket       *socket
	stop         func() bool // cancels socket.closeAfter
	watchBlocked sync.Once
	blocked      atomic.Value // holds the result of the method Blocked
}

// Blocked says why an alarm of the broker blocks the pumps that publish at this end, or returns "".
func (e *End) Blocked() string {
	reason, _ := e.blocked.Load().(string)
	return reason
}

// isLikeRabbitMQ is true for MirrorMQ too.
func (e *End) isLikeRabbitMQ() bool { return e.Connection.Properties["product"] == "RabbitMQ" }

// IsMirrorMQ reports whether the other broker is a MirrorMQ.
func (e *End) IsMirrorMQ() bool { return e.Connection.Properties["broker"] == "MirrorMQ" }

// Dial connects to one of the URIs, and tries them in random order. A URI without a host names this
// cluster; such an end has the rights of the link's owner. A URI without a vhost names "/" for a
// shovel, and the link's own vhost for the other kinds, as in RabbitMQ.
//
// The caller must close the End. Once ctx has ended, every call on the End returns within closeTimeout.
func Dial(ctx context.Context, a *link.Attempt, uris []string) (*End, error) {
	return dialAny(ctx, uris, func(ctx context.Context, e *endpoint) (*End, error) { return dialOne(ctx, a, e) })
}

// DialVhost is like Dial, but connects to the given vhost, whichever vhost the URIs name.
func DialVhost(ctx context.Context, a *link.Attempt, uris []string, vhost string) (*End, error) {
	return dialAny(ctx, uris, func(ctx context.Context, e *endpoint) (*End, error) {
		e.Vhost = vhost
		return dialOne(ctx, a, e)
	})
}

// dialAny returns the first connection that succeeds. Its error lists the failures in a fixed order,
// so that the engine recognizes a repeated error.
func dialAny[T any](ctx context.Context, uris []string, dial func(context.Context, *endpoint) (*T, error)) (*T, error) {
	var failures []string
	for _, i := range rand.Perm(len(uris)) {
		e, err := ParseURI(uris[i])
		if err != nil {
			return nil, fmt.Errorf("invalid URI: %w", err)
		}
		end, err := dial(ctx, e)
		if err == nil {
			return end, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		failures = append(failures, fmt.Sprintf("%s: %v", e.redacted, err))
	}
	slices.Sort(failures)
	return nil, errors.New(cmp.Or(strings.Join(failures, "; "), "no URI to connect to"))
}

func dialOne(ctx context.Context, a *link.Attempt, e *endpoint) (*End, error) {
	end := &End{URI: e.redacted, Vhost: e.Vhost, User: e.user, Local: e.IsLocal()}
	if end.Vhost == "" {
		end.Vhost = a.ID.Vhost
		if a.ID.Kind == apitypes.LinkShovel {
			end.Vhost = "/"
		}
	}
	config := amqp091.Config{
		Vhost: end.Vhost, SASL: e.logins(), Heartbeat: e.heartbeat, Locale: "en_US",
		ChannelMax: uint16(e.channelMax), FrameSize: e.frameMax,
		Properties: amqp091.Table{"product": "MirrorMQ", "connection_name": a.ConnectionName(), entry.LinkProperty: true},
	}
	var err error
	if end.Local {
		if a.ID.Kind == apitypes.LinkMigration {
			config.Properties[entry.BridgeProperty] = true
		}
		if end.owner, err = a.Config.Owner(a.Owner); err != nil {
			return nil, err
		}
		end.User = end.owner.Name
		config.SASL = []amqp091.Authentication{&amqp091.PlainAuth{Username: end.User}}
	}
	end.Socket, err = connect(ctx, a, e, func(s *socket) (err error) {
		wrapper := &headerWrapper{socket: s}
		if end.Connection, err = amqp091.Open(wrapper, config); err != nil {
			return end.explainHandshake(err)
		}
		wrapper.frameMax.Store(int64(end.Connection.Config.FrameSize))
		end.Channel, err = end.Connection.Channel()
		return explain(err)
	})
	if err != nil {
		return nil, err
	}
	end.stop = end.Socket.closeAfter(ctx)
	return end, nil
}

// connect opens a socket, and runs a protocol's handshake on it within the URI's connection_timeout.
func connect(ctx context.Context, a *link.Attempt, e *endpoint, handshake func(*socket) error) (*socket, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	s, err := openSocket(ctx, a, e)
	if err == nil {
		stop := context.AfterFunc(ctx, func() { s.Close() })
		if err = handshake(s); stop() && err == nil {
			return s, nil
		}
		s.Close()
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("the broker did not answer within %v", e.timeout)
	}
	return nil, err
}

func openSocket(ctx context.Context, a *link.Attempt, e *endpoint) (*socket, error) {
	if e.IsLocal() {
		conn, err := a.Config.Connect(localAddress(a.ConnectionName()), a.Owner)
		if err != nil {
			return nil, err
		}
		return newSocket(conn, conn), nil
	}
	var config *tls.Config
	if e.secure {
		if e.tls.namesFiles() && a.RemoteName == "" && !a.OwnerIsAdministrator() {
			return nil, errFilesNeedAdministrator
		}
		options, err := tlsOptionsOf(a, e)
		if err != nil {
			return nil, err
		}
		if config, err = options.config(e.host); err != nil {
			return nil, err
		}
	}
	raw, err := a.Config.Network.Dial(ctx, e.address())
	if err != nil {
		return nil, fmt.Errorf("the broker is down or unreachable: %w", explain(err))
	}
	if config == nil {
		return newSocket(raw, raw), nil
	}
	secured := tls.Client(raw, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("TLS handshake: %w", explain(err))
	}
	return newSocket(secured, raw), nil
}

// localAddress stands for the client's address in a connection without a socket.
type localAddress string

// Network implements net.Addr.
func (localAddress) Network() string { return entry.LinkNetwork }

// String implements net.Addr.
func (a localAddress) String() string { return string(a) }

func (e *endpoint) logins() []amqp091.Authentication {
	var logins []amqp091.Authentication
	mechanisms := e.mechanisms
	if len(mechanisms) == 0 {
		mechanisms = []string{"PLAIN", "AMQPLAIN"}
	}
	for _, name := range mechanisms {
		switch name {
		case "PLAIN":
			logins = append(logins, &amqp091.PlainAuth{Username: e.user, Password: e.password})
		case "AMQPLAIN":
			logins = append(logins, &amqp091.AMQPlainAuth{Username: e.user, Password: e.password})
		case "EXTERNAL":
			logins = append(logins, &amqp091.ExternalAuth{})
		}
	}
	return logins
}

// Close closes the connection, and waits at most closeTimeout for the broker's answer.
func (e *End) Close() {
	e.stop()
	_ = e.Socket.within(closeTimeout, e.Connection.Close) // The connection may have failed already.
	e.Socket.Close()
}

// CloseChannel closes one channel. If the broker does not answer in time, CloseChannel closes the socket.
func (e *End) CloseChannel(ch *amqp091.Channel, timeout time.Duration) error {
	if e.Shared {
		timeout = LastAckTimeout
	}
	return e.Socket.within(timeout, ch.Close)
}

// RequireExchange returns the broker's error if an exchange is missing. A broker may forbid the question
// and still allow a publish, so that refusal is no error.
func (e *End) RequireExchange(name string) error {
	err := e.Channel.ExchangeDeclarePassive(name, amqp091.ExchangeFanout, true, false, false, false, nil)
	if e.ReopenAfter(err, amqp091.AccessRefused) != nil {
		return nil
	}
	return e.Explain(err)
}

// ReopenAfter replaces the end's channel if err is a refusal with the given code, and returns that
// refusal. Otherwise it returns nil.
func (e *End) ReopenAfter(err error, code int) *amqp091.Error {
	var refusal *amqp091.Error
	if !errors.As(err, &refusal) || refusal.Code != code {
		return nil
	}
	ch, err := e.Connection.Channel()
	if err != nil {
		return nil
	}
	e.Channel = ch
	return refusal
}

// HasExchange asks the other broker whether an exchange exists.
func (e *End) HasExchange(name string) (bool, error) {
	err := e.Channel.ExchangeDeclarePassive(name, amqp091.ExchangeFanout, true, false, false, false, nil)
	if e.ReopenAfter(err, amqp091.NotFound) != nil {
		return false, nil
	}
	return err == nil, err
}

// FindQueue returns a queue's counts, or nil if the queue does not exist. It changes nothing, except that it
// restarts the timer of x-expires.
func (e *End) FindQueue(name string) (*amqp091.Queue, error) {
	q, err := e.Channel.QueueDeclarePassive(name, true, false, false, false, nil)
	if e.ReopenAfter(err, amqp091.NotFound) != nil {
		return nil, nil
	}
	return &q, err
}

// HasQueue reports whether a queue exists. Unlike FindQueue, it fails for a queue of RabbitMQ whose node is down.
func (e *End) HasQueue(name string) (bool, error) {
	_, err := e.Channel.QueueDeclarePassive(name, true, false, false, false, nil)
	refusal := e.ReopenAfter(err, amqp091.NotFound)
	if refusal != nil && (textNoQueue.IsIn(refusal.Reason) || !e.isLikeRabbitMQ()) {
		return false, nil
	}
	return err == nil, err
}

// fencedHeartbeat makes another broker close a silent connection within about 6 s. That and leaseTime
// together must stay below reassignAfter.
const fencedHeartbeat = 2 * time.Second

// DialFenced is like DialVhost, for requests that must not arrive after another broker has taken the link
// over. The peer knows none of our epochs. So DialFenced checks the assignment after it has connected, and
// returns topology.ErrFenced if that is over. If this broker is paused later, the peer misses the
// heartbeats, and closes the connection before the link gets another broker.
func DialFenced(ctx context.Context, a *link.Attempt, uris []string, vhost string) (*End, error) {
	end, err := dialAny(ctx, uris, func(ctx context.Context, e *endpoint) (*End, error) {
		e.Vhost = vhost
		e.heartbeat = fencedHeartbeat
		return dialOne(ctx, a, e)
	})
	if err != nil {
		return nil, err
	}
	if err := a.CheckFence(ctx); err != nil {
		end.Close()
		return nil, err
	}
	return end, nil
}
