package backbone

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// externalServer runs nats-server, in the version that the broker embeds, as a separate process.
type externalServer struct {
	t       *testing.T
	address string
	process *exec.Cmd
}

// externalConfig is the environment variable that turns the test binary into a NATS server. Its value
// is the path of the configuration file.
const externalConfig = "MIRRORMQ_TEST_NATS_CONFIG"

func runExternalServer(config string) {
	options, err := server.ProcessConfigFile(config)
	if err != nil {
		panic(err)
	}
	s, err := server.NewServer(options)
	if err != nil {
		panic(err)
	}
	s.Start()
	s.WaitForShutdown()
	os.Exit(0)
}

func newExternalServer(t *testing.T) *externalServer {
	s := &externalServer{t: t, address: freePorts(t, 1)[0]}
	t.Cleanup(s.kill)
	return s
}

func (s *externalServer) start() {
	s.t.Helper()
	config := filepath.Join(s.t.TempDir(), "nats.conf")
	text := "listen: " + s.address + "\nauthorization { user: broker, password: secret }\nmax_payload: 262144\n"
	testsupport.Must(s.t, os.WriteFile(config, []byte(text), 0o600))
	s.process = exec.Command(os.Args[0])
	s.process.Env = append(os.Environ(), externalConfig+"="+config)
	testsupport.Must(s.t, s.process.Start())
}

func (s *externalServer) kill() {
	if s.process != nil {
		s.process.Process.Kill()
		s.process.Wait()
		s.process = nil
	}
}

func TestLanesWorkOverExternalNATS(t *testing.T) {
	s := newExternalServer(t)
	c := newCluster(t, 3, func(c *Config) {
		defaultSilence(c)
		c.NATS = "nats://broker:secret@" + s.address
		for name := range c.Peers {
			c.Peers[name] = ""
		}
	})
	// The brokers start before NATS does.
	c.startEach()
	s.start()
	c.awaitMesh()
	b1, b2, b3 := c.live["b1"], c.live["b2"], c.live["b3"]
	large := make([]byte, 3<<20)
	large[len(large)-1] = 7
	b1.deliver(t, large, b2, b3)

	// A dead broker is detected through NATS's "no responders" reply.
	killed := time.Now()
	c.stop("b3")
	b1.wantDownWithin(t, "b3", killed, 600*time.Millisecond)
	b1.awaitCount(t, "broken", "b3", 1)

	// NATS itself dies and comes back.
	s.kill()
	b1.awaitDown(t, "b2")
	b1.awaitCount(t, "broken", "b2", 1)
	testsupport.ExpectError(t, "SendLane without NATS", b1.b.SendLane(Replication, []string{"b2"}, nil), ErrDown)
	s.start()
	c.awaitMesh()
	b1.deliver(t, []byte("again"), b2)
}

// deliver sends a message until its receivers have it. It repeats the message only on a lane that has broken, which
// can happen just after a peer has come up: an older hello then takes the peer down for a moment.
//
// A receiver may get the message only once for each send. That check waits for the end of the test, so that it
// also sees a late copy. REQUIRES: r sends this payload nowhere else in the test.
func (r *recorder) deliver(t *testing.T, payload []byte, receivers ...*recorder) {
	t.Helper()
	from := r.b.config.Name
	sends, breaksAtSend := map[string]int{}, map[string]int{}
	t.Cleanup(func() {
		for _, to := range receivers {
			name := to.b.config.Name
			if got := to.copies(from, payload); got > sends[name] {
				t.Errorf("%s got the message of %d bytes %d times, want at most %d", name, len(payload), got, sends[name])
			}
		}
	})
	wait.For(t, "the message to arrive unchanged, or its link to break", func() bool {
		var due []string
		breaks := map[string]int{}
		for _, to := range receivers {
			if to.copies(from, payload) > 0 {
				continue
			}
			name := to.b.config.Name
			breaks[name] = r.count("broken", name)
			if sends[name] == 0 || breaks[name] > breaksAtSend[name] {
				due = append(due, name)
			}
		}
		for _, name := range r.offer(t, due, payload) {
			sends[name]++
			breaksAtSend[name] = breaks[name]
		}
		return len(breaks) == 0
	})
}

// offer calls SendLane once, and returns the peers whose lanes have accepted the message.
func (r *recorder) offer(t *testing.T, to []string, payload []byte) []string {
	t.Helper()
	err := r.b.SendLane(Replication, to, payload)
	var refused *SendError
	if !errors.As(err, &refused) {
		testsupport.Must(t, err)
		return to
	}
	return slices.DeleteFunc(slices.Clone(to), func(name string) bool {
		return slices.ContainsFunc(refused.Refusals, func(refusal Refusal) bool { return refusal.To == name })
	})
}

// copies returns how often a message has arrived from a peer.
func (r *recorder) copies(from string, payload []byte) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, h := range r.events {
		if h.what == "message" && h.peer == from && bytes.Equal(h.payload, payload) {
			n++
		}
	}
	return n
}

// lateLogins refuses a given number of logins and accepts all later ones.
type lateLogins struct{ left atomic.Int64 }

func (l *lateLogins) Check(server.ClientAuthentication) bool { return l.left.Add(-1) < 0 }

// newNATS starts a NATS server in this process.
func newNATS(t *testing.T, options server.Options) *server.Server {
	t.Helper()
	options.Host, options.Port, options.NoSigs, options.NoLog = "127.0.0.1", cmp.Or(options.Port, server.RANDOM_PORT), true, true
	s, err := server.NewServer(&options)
	testsupport.Must(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(patience) {
		t.Fatal("NATS is not ready")
	}
	return s
}

func TestBrokersJoinThroughExternalNATS(t *testing.T) {
	// This test is not parallel: other clusters in this process would make its brokers time out.
	s := newNATS(t, server.Options{Username: "broker", Password: "secret"})
	var answered atomic.Int64
	c := newCluster(t, 4, func(c *Config) {
		answering(&answered)(c)
		c.NATS = "nats://broker:secret@" + s.Addr().String()
		for name := range c.Peers {
			c.Peers[name] = ""
		}
	})
	c.late("b3", "b4")
	config := Config{Name: "b3", NATS: c.configs["b3"].NATS, Secret: "test"}
	c.wantRetry(config, nil, "no broker there")
	c.start("b1")
	c.start("b2")
	c.awaitMesh()
	if answer, err := c.ask(config, nil); err != nil || answered.Load() != 1 {
		t.Errorf("Ask = %q, %v, answered by %d brokers; want exactly one answer", answer, err, answered.Load())
	}
	config.NATS = "nats://broker:wrong@" + s.Addr().String()
	if _, err := c.ask(config, nil); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), s.Addr().String()) || strings.Contains(err.Error(), "wrong") {
		t.Errorf("with a wrong password: got %v, want ErrRefused with the address and without the password", err)
	}

	// The founding brokers and those that joined later use different NATS subjects. Both kinds must
	// receive all messages in order.
	c.join("b3")
	c.join("b4")
	c.awaitMesh()
	b1, names := c.live["b1"], []string{"b2", "b3", "b4"}
	const n = 300
	for k := range n {
		testsupport.Must(t, b1.b.SendLane(Gateway, names[:1+k%3], fmt.Append(nil, k)))
	}
	for i, name := range names {
		c.live[name].awaitCount(t, "message", "b1", n*(3-i)/3)
		if broken := b1.count("broken", name); broken != 0 {
			t.Errorf("the link to %s broke", name)
		}
	}
}

func TestRefusedNATSLoginsAreRetried(t *testing.T) {
	t.Parallel()
	logins := &lateLogins{}
	logins.left.Store(10)
	s := newNATS(t, server.Options{CustomClientAuthentication: logins})
	refused := &lines{wake: make(chan struct{}, 1), want: "Authorization Violation"}
	c := newCluster(t, 2, func(c *Config) {
		c.NATS = "nats://broker:secret@" + s.Addr().String()
		c.Logger = slog.New(slog.NewTextHandler(refused, nil))
	})
	c.startEach()
	refused.await(t)
	c.awaitMesh()
}

func TestAJoiningBrokerWaitsForAnExternalNATS(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0, nil)
	config := Config{Name: "new", NATS: "nats://" + freePorts(t, 1)[0]}
	c.wantRetry(config, nil)
}
