package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/oauth2"
)

// SASL is an authentication mechanism with its response, such as amqp091-go's
// PlainAuth and ExternalAuth.
type SASL = amqp091.Authentication

// Config says how a client connects. A field that is zero gets its default, so Config{} is a good
// start.
type Config struct {
	// Name is the connection name that brokers display. Default: the program's name, process id and
	// host.
	Name string
	// TLS configures amqps connections. Default: the system's roots, or the files named in the URL's
	// query (cacertfile, certfile, keyfile).
	TLS *tls.Config
	// SASL lists the mechanisms to offer, the preferred one first. Default: PLAIN
	// with the URL's user and password.
	SASL []SASL
	// Tokens supplies OAuth 2 access tokens, which replace the URL's password and SASL. The client renews
	// the token of an open connection before it expires. The source must be safe for concurrent use, and
	// should cache its token, as the sources of golang.org/x/oauth2 do. Default: none.
	Tokens oauth2.TokenSource
	// InOrder makes the client try the URLs in the order they were given. The default is a
	// random order, so that the clients of a cluster spread over its brokers.
	InOrder bool
	// DialTimeout bounds one connection attempt, including its TLS and AMQP handshakes. It also
	// bounds each declaration that is repeated after a reconnect. Default 5 s.
	DialTimeout time.Duration
	// MinBackoff and MaxBackoff bound the pause before the client connects again. The client pauses
	// when it could not connect to any broker, or when connections keep breaking within seconds. The
	// pause doubles from MinBackoff to MaxBackoff, with jitter. MinBackoff is also the delay before a
	// nacked message is retried. Default 50 ms and 5 s.
	MinBackoff, MaxBackoff time.Duration
	// Heartbeat is the heartbeat interval. The client drops a connection on which it has received
	// nothing for 1.5 intervals. Default 10 s. It leaves a frozen broker of a MirrorMQ cluster much sooner: see the
	// package's section "Reconnects".
	Heartbeat time.Duration
	// Logger receives the client's events, such as a handler's errors. The default of Run is slog.Default(). After
	// Dial, the client logs there only what would otherwise go unnoticed, such as a handler's panic, the error of a
	// message's last attempt, and all errors of a handler that has neither RetryPauses nor ThenDeadLetter.
	Logger *slog.Logger
	// Observer is called for each publish and delivery, for traces and metrics. By default there is
	// no observer, and so no overhead.
	Observer Observer
}

// noLogger is the logger of a client that was given none.
var noLogger = slog.New(slog.DiscardHandler)

func (c Config) withDefaults() Config {
	if c.Name == "" {
		host, _ := os.Hostname() // The name is usable without a host.
		c.Name = fmt.Sprintf("%s %d@%s", filepath.Base(os.Args[0]), os.Getpid(), host)
	}
	setDefault(&c.DialTimeout, 5*time.Second)
	setDefault(&c.MinBackoff, 50*time.Millisecond)
	setDefault(&c.MaxBackoff, max(5*time.Second, c.MinBackoff))
	setDefault(&c.Heartbeat, 10*time.Second)
	if c.Logger == nil {
		c.Logger = noLogger
	}
	return c
}

func (c Config) validate() error {
	var errs []error
	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"DialTimeout", c.DialTimeout}, {"MinBackoff", c.MinBackoff}, {"MaxBackoff", c.MaxBackoff}} {
		if d.value < 0 {
			errs = append(errs, fmt.Errorf("client: %s %v: must not be negative", d.name, d.value))
		}
	}
	if c.MinBackoff > c.MaxBackoff {
		errs = append(errs, fmt.Errorf("client: MinBackoff %v is above MaxBackoff %v", c.MinBackoff, c.MaxBackoff))
	}
	if c.Heartbeat < time.Second || c.Heartbeat > math.MaxUint16*time.Second {
		errs = append(errs, fmt.Errorf("client: Heartbeat %v: must be from 1s to %v", c.Heartbeat, math.MaxUint16*time.Second))
	}
	return errors.Join(errs...)
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
