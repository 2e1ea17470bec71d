package backbone

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// certificatesOf returns a certificates.Source with a new certificate for a broker on 127.0.0.1.
func certificatesOf(t *testing.T, a *testcert.Authority, name string) *certificates.Source {
	t.Helper()
	return certificatesFor(t, a, name, "127.0.0.1")
}

// certificatesFor is like certificatesOf, but the source accepts only peer certificates that are
// issued for the given host.
func certificatesFor(t *testing.T, a *testcert.Authority, name, host string) *certificates.Source {
	t.Helper()
	c := a.Issue(name)
	source, err := certificates.Open(certificates.Config{
		Use: "cluster", Files: certificates.Files{CA: a.CAFile, Cert: c.CertFile, Key: c.KeyFile},
		Peers: []string{host}, Self: "127.0.0.1", Logger: slog.New(slog.DiscardHandler),
	})
	testsupport.Must(t, err)
	return source
}

func TestRoutesWithMutualTLS(t *testing.T) {
	t.Parallel()
	good, stranger := testcert.NewAuthority(t), testcert.NewAuthority(t)
	c := newCluster(t, 3, func(c *Config) {
		c.Secret = ""
		c.TLS = certificatesOf(t, good, c.Name)
		if c.Name == "b3" {
			c.TLS = certificatesOf(t, stranger, c.Name)
		}
	})
	refused := &lines{wake: make(chan struct{}, 1), want: "TLS"}
	config := c.configs["b3"]
	config.Logger = slog.New(slog.NewTextHandler(refused, nil))
	c.configs["b3"] = config
	c.startEach()
	b1, b2 := c.live["b1"], c.live["b2"]
	c.awaitSteady("b1", "b2")
	b1.awaitOpen(t, Replication, "b2")
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("sealed")))
	b2.awaitCount(t, "message", "b1", 1)
	refused.await(t)
	for _, r := range []*recorder{b1, b2} {
		if r.count("up", "b3") != 0 {
			t.Error("a broker with a certificate from another authority came up")
		}
		r.b.RemovePeer("b3")
		r.awaitNoDials(t, "b3")
	}
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("without b3")))
	b2.awaitCount(t, "message", "b1", 2)
}

func TestABrokerWithAnotherSecretIsRefused(t *testing.T) {
	t.Parallel()
	logs := map[string]*lines{}
	c := newCluster(t, 3, func(c *Config) {
		if c.Name == "b3" {
			c.Secret = "another"
		}
		logs[c.Name] = &lines{wake: make(chan struct{}, 1), want: "it has a different secret"}
		c.Logger = slog.New(slog.NewTextHandler(logs[c.Name], nil))
	})
	// Only b3 dials, so that each side of a refused connection must name the cause.
	c.configs["b1"].Peers["b3"], c.configs["b2"].Peers["b3"] = freePorts(t, 1)[0], freePorts(t, 1)[0]
	c.startEach()
	c.live["b1"].awaitUp(t, "b2")
	for _, log := range logs {
		log.await(t)
	}
	r := c.live["b3"]
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.up) != 0 {
		t.Errorf("with different secrets the peers %v are up, want none", r.up)
	}
}

// lines is a log writer that lets a test wait for a line.
type lines struct {
	want string
	wake chan struct{}
}

func (l *lines) Write(b []byte) (int, error) {
	if strings.Contains(string(b), l.want) {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	return len(b), nil
}

func (l *lines) await(t *testing.T) {
	t.Helper()
	select {
	case <-l.wake:
	case <-time.After(patience):
		t.Fatalf("the log has no line with %q", l.want)
	}
}

func TestConfigurationsThatCannotWorkAreRefused(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	defer listener.Close()
	good := Config{Name: "a", Peers: map[string]string{"a": "127.0.0.1:0"}, Handler: newRecorder()}
	for what, change := range map[string]func(c *Config){
		"a name that is not among the peers":  func(c *Config) { c.Name = "z" },
		"no handler":                          func(c *Config) { c.Handler = nil },
		"a cluster name with a dot":           func(c *Config) { c.Cluster = "a.b" },
		"frames over 8 MiB":                   func(c *Config) { c.MaxPayload = 9 << 20 },
		"a peer address without a port":       func(c *Config) { c.Peers = map[string]string{"a": "127.0.0.1"} },
		"a wildcard address without a secret": func(c *Config) { c.Listen = "0.0.0.0:0" },
		"an unescaped / in the NATS password": func(c *Config) { c.NATS = "nats://user:pass/word@127.0.0.1:4222" },
	} {
		config := good
		change(&config)
		if _, err := Start(t.Context(), config); !errors.Is(err, errConfig) {
			t.Errorf("%s: Start returned %v, want ErrConfig", what, err)
		} else if strings.Contains(err.Error(), "pass/") || strings.Contains(err.Error(), ":pass\"") {
			t.Errorf("%s: the error reveals the password: %v", what, err)
		}
	}
	config := good
	config.Listen = listener.Addr().String()
	if _, err := Start(t.Context(), config); err == nil || errors.Is(err, errConfig) {
		t.Errorf("an address in use: Start returned %v, want a listen error", err)
	}
}

func TestTheNextSecretLetsBrokersIn(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, func(c *Config) {
		c.Secret, c.NextSecret = "old", func() string { return "new" }
		if c.Name == "b2" {
			c.Secret, c.NextSecret = "new", nil
		}
	})
	c.startAll()
}

func TestRoutePasswordIsStableAcrossReleases(t *testing.T) {
	// Brokers of earlier releases log in with this password.
	if got, want := routePassword("mirrormq", "secret"), "9d8b3b1935076599b7de69acc625a0b442b44eabdf411fdfa8a88c8b53a16dd8"; got != want {
		t.Errorf("routePassword = %s, want %s", got, want)
	}
}

func TestRepeatedLoginFailuresAreLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	l := newServerLogger(slog.New(slog.NewTextHandler(&log, nil)), func(string) {})
	for connection := range 5 {
		l.Errorf("127.0.0.1:%d - rid:%d - authentication error", 40000+connection, connection)
	}
	for _, err := range []error{errForeignKey, io.EOF, errForeignKey} {
		l.Errorf("127.0.0.1:40009 - rid:9 - TLS route handshake error: %v", err)
		l.Errorf("127.0.0.1:40010 - rid:10 - authentication error")
	}
	if n := strings.Count(log.String(), "\n"); n != 2 {
		t.Errorf("the log has %d lines, want one for each reason:\n%s", n, log.String())
	}
}
