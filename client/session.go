package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/oauth2"
)

// closeTimeout is how long a broker may take to answer a request to close a channel or a connection.
const closeTimeout = 3 * time.Second

// errLost is the error for a connection that ended without a reason.
var errLost = errors.New("client: connection lost")

// session is one connection to one broker, from the handshake to its end.
type session struct {
	conn *amqp091.Connection
	from endpoint
	pipe *pipe         // conn's socket
	done chan struct{} // closed when the connection is gone
	err  error         // why the connection ended; set before session.done is closed

	isMirrorMQ bool
	committers committers

	warned   chan struct{} // holds a token after the broker has said that it is partitioned
	warnedAt atomic.Pointer[time.Time]
	shortage atomic.Pointer[QuorumError] // the broker's last notice of missing brokers

	mu struct {
		sync.Mutex
		free   chan struct{} // closed while the broker accepts publishes
		reason string        // why the broker blocks publishers
	}
}

// openSession connects to a broker. It calls the given function whenever the broker blocks or
// unblocks publishers. The session's goroutine ends with the connection.
func openSession(ctx context.Context, c *Config, to endpoint, role Role, notify func(State, error)) (*session, error) {
	conn, pipe, token, err := dial(ctx, c, to, role)
	if err != nil {
		if c.Tokens != nil {
			to.user = "(token)"
		}
		return nil, &ConnectError{Broker: to.address, User: to.user, Vhost: to.vhost, Err: err, Kind: KindOf(err)}
	}
	s := &session{conn: conn, pipe: pipe, from: to, done: make(chan struct{}), warned: make(chan struct{}, 1)}
	s.isMirrorMQ = conn.Properties["broker"] == "MirrorMQ"
	s.mu.free = make(chan struct{})
	close(s.mu.free)
	closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
	blocked := conn.NotifyBlocked(make(chan amqp091.Blocking, 1))
	open, stop := context.WithCancel(context.Background())
	go func() {
		defer stop()
		s.watch(closed, blocked, notify)
	}()
	if token != nil {
		go s.renew(open, c, token)
	}
	return s, nil
}

// dial opens an AMQP connection. It gives up when ctx ends or DialTimeout has passed. It also
// returns the token with which it has logged in, if any.
func dial(ctx context.Context, c *Config, to endpoint, role Role) (_ *amqp091.Connection, _ *pipe, token *oauth2.Token, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.DialTimeout)
	defer cancel()
	var raw *pipe
	release := func() bool { return true } // After release() is called, ctx no longer interrupts the socket.
	config := amqp091.Config{
		SASL: c.SASL, Heartbeat: c.Heartbeat, Properties: amqp091.NewConnectionProperties(),
		Dial: func(network, address string) (_ net.Conn, err error) {
			var d net.Dialer
			socket, err := d.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			raw = &pipe{Conn: socket}
			// When ctx ends, an expired deadline interrupts the handshake. amqp091-go clears the
			// deadline once the connection is open.
			release = context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
			return raw, nil
		},
	}
	if c.Tokens != nil {
		if token, err = fetchToken(ctx, c.Tokens); err != nil {
			return nil, nil, nil, err
		}
		config.SASL = []SASL{&amqp091.PlainAuth{Password: token.AccessToken}}
	}
	if c.TLS != nil {
		config.TLSClientConfig = c.TLS.Clone() // Clone the TLS config, because amqp091-go sets the server's name in it.
	}
	config.Properties["product"] = "MirrorMQ Go SDK"
	config.Properties[hearsPartitionProperty] = true
	config.Properties[hearsQuorumProperty] = true
	config.Properties[pulseProperty] = true
	config.Properties[releaseOnCloseProperty] = true
	config.Properties[duplicatesProperty] = true
	config.Properties.SetClientConnectionName(c.Name + " (" + string(role) + ")")
	conn, err := amqp091.DialConfig(to.url, config)
	if !release() {
		err = causeOf(ctx)
	}
	if err != nil && raw != nil {
		_ = raw.Close() // amqp091-go leaves the socket open if the handshake got stuck.
	}
	return conn, raw, token, err
}

// watch tracks the connection's state until it closes.
func (s *session) watch(closed <-chan *amqp091.Error, blocked <-chan amqp091.Blocking, notify func(State, error)) {
	defer close(s.done)
	s.err = errLost
	for {
		select {
		case b, ok := <-blocked:
			if !ok {
				blocked = nil
				continue
			}
			if b.Reason == partitionMark {
				s.noteWarning()
				continue
			}
			if s.noteQuorum(b.Reason) {
				continue
			}
			s.block(b)
			if b.Active {
				notify(Blocked, errors.New(b.Reason))
			} else {
				notify(Connected, nil)
			}
		case err := <-closed: // nil after a clean close
			if err != nil {
				s.err = err
			}
			return
		}
	}
}

// has reports whether the broker has announced a capability.
func (s *session) has(capability string) bool {
	capabilities, _ := s.conn.Properties["capabilities"].(amqp091.Table)
	return capabilities[capability] == true
}

// gone reports whether the connection is gone.
func (s *session) gone() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// pause waits for the duration d before a retry. It returns early when the connection is gone, since
// the retry can then use a new connection. If the connection is already closing, pause ignores d and
// waits until the connection is gone.
func (s *session) pause(ctx context.Context, d time.Duration) error {
	var over <-chan time.Time
	if !s.conn.IsClosed() {
		timer := time.NewTimer(d)
		defer timer.Stop()
		over = timer.C
	}
	select {
	case <-s.done:
	case <-over:
	case <-ctx.Done():
		return causeOf(ctx)
	}
	return nil
}

// block records that the broker has blocked or unblocked publishers.
func (s *session) block(b amqp091.Blocking) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.mu.free:
		if b.Active {
			s.mu.free = make(chan struct{})
		}
	default:
		if !b.Active {
			close(s.mu.free)
		}
	}
	s.mu.reason = b.Reason
}

// free returns a channel that is closed while the broker accepts publishes.
func (s *session) free() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.free
}

// blockedFor returns why the broker blocks publishers, or "" if it does not.
func (s *session) blockedFor() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.mu.free:
		return ""
	default:
		return s.mu.reason
	}
}

// close ends the connection, and waits until it is gone.
func (s *session) close() {
	_ = s.conn.CloseDeadline(time.Now().Add(closeTimeout)) // The error no longer matters.
	<-s.done
}

// drop is like close, but asks the broker nothing.
func (s *session) drop() {
	_ = s.pipe.Close() // The error no longer matters.
	<-s.done
}
