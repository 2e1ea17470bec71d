package backbone

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// routeTo is a NATS route (a connection between servers) that the test opens in place of a real server.
type routeTo struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
}

// dialRoute logs in at a broker's listener for routes. The id "" stands for the connection's name.
// It retries, because the server ends a login that a busy machine has delayed.
func dialRoute(t testing.TB, b *Backbone, id string) (r *routeTo) {
	t.Helper()
	wait.Until(t, "a login as a route", func() error {
		conn, err := net.Dial("tcp", b.Addr())
		if err != nil {
			return err
		}
		r = &routeTo{t, conn, bufio.NewReader(conn)}
		login := map[string]any{
			"user": routeUser, "pass": routePassword(b.config.Cluster, b.config.Secret),
			"name": cmp.Or(id, r.name()), "cluster": b.config.Cluster, "headers": true,
		}
		if err = errors.Join(r.await("INFO"), r.send("CONNECT", login), r.send("PING", nil), r.await("PONG")); err != nil {
			conn.Close()
		}
		return err
	})
	return r
}

// await reads until a line begins with the given verb.
func (r *routeTo) await(verb string) error {
	for {
		if line, err := r.r.ReadString('\n'); err != nil || strings.HasPrefix(line, verb) {
			return err
		}
	}
}

// name returns the connection's name in the server's log.
func (r *routeTo) name() string { return r.LocalAddr().String() }

// send writes a line of the protocol between servers.
func (r *routeTo) send(verb string, content any) error {
	text, err := json.Marshal(content)
	if err == nil {
		_, err = fmt.Fprintf(r, "%s %s\r\n", verb, text)
	}
	return err
}

// register asks the broker's server to register the connection as a route of the given class, to the
// server with the given id.
func (r *routeTo) register(b *Backbone, id string, class Class) {
	r.t.Helper()
	err := r.send("INFO", server.Info{
		ID: id, Name: id, Cluster: b.config.Cluster, Headers: true, Proto: 1, Host: "127.0.0.1", Port: 1, RoutePoolSize: 1, RouteAccount: class.String(),
	})
	testsupport.Must(r.t, err)
}

// stoppingLogger blocks a server goroutine when that goroutine logs a chosen line about a connection.
// The keys of its map consist of the connection's address and the line's text.
type stoppingLogger struct {
	*serverLogger
	mu    sync.Mutex
	stops map[string]func()
}

func (l *stoppingLogger) Noticef(format string, args ...any) { l.Debugf(format, args...) }

func (l *stoppingLogger) Debugf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	l.mu.Lock()
	var stop func()
	for at, f := range l.stops {
		if address, what, _ := strings.Cut(at, " "); strings.HasPrefix(text, address+" ") && strings.Contains(text, what) {
			stop = f
			delete(l.stops, at)
		}
	}
	l.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// leaveDeadRoute opens a route connection to b's server, posing as the server with the given id. It
// makes b's server close the connection after checking the connection but before registering it.
// nats-server 2.15 holds no lock between those steps.
func leaveDeadRoute(t *testing.T, b *Backbone, id string, class Class) {
	t.Helper()
	for began := time.Now(); time.Since(began) < patience; {
		closeUnregistered(t, b, id, class)
		if slices.ContainsFunc(embeddedOf(b).deadRoutes(), func(r *server.RouteInfo) bool { return r.RemoteID == id }) {
			return
		}
	}
	t.Fatal("nats-server now drops routes that close before they are registered, so watchRoutes no longer needs to restart the server")
}

// closeUnregistered interleaves three goroutines on one processor. The first holds the server's
// lock and blocks in the logger. The second waits for the lock to register the connection. When the
// lock is released, the third takes it before the second does, and closes the connection. The attempt
// can fail, because other goroutines also compete for the lock.
func closeUnregistered(t *testing.T, b *Backbone, id string, class Class) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	// Panic on a timeout, because a server that is blocked in the logger can't be stopped.
	defer time.AfterFunc(patience, func() { panic("the server no longer logs the lines that this test waits for") }).Stop()
	first, second, dead := dialRoute(t, b, ""), dialRoute(t, b, ""), dialRoute(t, b, id)
	defer first.Close()
	defer second.Close()
	defer dead.Close()

	var has, release [2]chan struct{}
	for i := range has {
		has[i], release[i] = make(chan struct{}), make(chan struct{})
	}
	closing, free := make(chan struct{}), make(chan struct{})
	stop := func(i int) func() {
		return func() {
			close(has[i])
			<-release[i]
		}
	}
	l := &stoppingLogger{serverLogger: newServerLogger(b.config.Logger, func(string) {}), stops: map[string]func(){
		first.name() + " Sent local subscriptions":  stop(0),
		second.name() + " Sent local subscriptions": stop(1),
		second.name() + " Registering":              func() { close(free) },
		dead.name() + " Router connection closed": func() {
			close(closing)
			<-free
		},
	}}
	embeddedOf(b).SetLoggerV2(l, true, false, false)
	first.register(b, first.name(), Transfer)
	<-has[0]
	// The goroutines of the next two registrations each take the lock twice: to read, then to register.
	// The goroutine that starts later reads first.
	dead.register(b, id, class)
	awaitGoroutines("(*Server).ClusterName(", 1)
	second.register(b, second.name(), Transfer)
	awaitGoroutines("(*Server).ClusterName(", 2)
	close(release[0])
	<-has[1]
	awaitGoroutines("(*Server).addRoute(", 2)
	testsupport.Must(t, dead.Conn.(*net.TCPConn).SetLinger(0))
	dead.Close()
	<-closing
	close(release[1])
	<-free
	awaitGoroutines("(*Server).addRoute(", 0)
}

// awaitGoroutines waits, for a limited time, until n goroutines are in the given function.
func awaitGoroutines(function string, n int) {
	stacks := make([]byte, 1<<20)
	for begun := time.Now(); time.Since(begun) < 300*time.Millisecond; runtime.Gosched() {
		if strings.Count(string(stacks[:runtime.Stack(stacks, true)]), function) == n {
			return
		}
	}
}

// Each class has its own route, so the other classes keep working while one class's route is dead.
func TestDeadRegisteredRouteIsReplaced(t *testing.T) {
	for _, class := range []Class{Replication, Beats} {
		t.Run(class.String(), func(t *testing.T) {
			c := newCluster(t, 2, func(c *Config) { c.Secret = "" }) // The test's routes are plain text.
			w := c.wire()
			w.between("b1", "b2", proxy.Silent)
			b1, b2 := c.start("b1"), c.start("b2")
			leaveDeadRoute(t, b1.b, embeddedOf(b2.b).ID(), class)
			t.Parallel() // Call Parallel late, because no other test may run during leaveDeadRoute.
			w.between("b1", "b2", proxy.Passes)
			c.awaitMesh()
			testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("again")))
			b2.awaitCount(t, "message", "b1", 1)
		})
	}
}

func TestTheServerLogsClosedAndRefusedRoutes(t *testing.T) {
	t.Parallel()
	ours, stranger := testcert.NewAuthority(t), testcert.NewAuthority(t)
	for want, change := range map[string]func(*Config){
		"lost the route to " + askerName: func(*Config) {},
		"it has a different secret":      func(c *Config) { c.Secret = "another" },
		"TLS":                            func(c *Config) { c.TLS = certificatesOf(t, stranger, "b2") },
	} {
		t.Run(want, func(t *testing.T) {
			// On a busy machine, a login can time out before the server has judged it. Brokers then try again too.
			wait.Until(t, "the server to accept or refuse a login", func() error {
				log := &lines{wake: make(chan struct{}, 1), want: want}
				logger := slog.New(slog.NewTextHandler(log, nil))
				config := Config{Name: "b1", Listen: "127.0.0.1:0", Secret: "test", TLS: certificatesOf(t, ours, "b1")}.withDefaults()
				s, err := startServer(config, newServerLogger(logger, func(to string) { logger.Info("lost the route to " + to) }))
				testsupport.Must(t, err)
				defer s.stop()
				change(&config)
				r, err := openRoute(t.Context(), config, s.ClusterAddr().String())
				if err == nil {
					if _, err = r.register(t.Context(), askSubject(config.Cluster)); err == nil && len(log.wake) > 0 {
						t.Error("the log has the line while the route is still open")
					}
					r.Close()
				}
				if _, refused := errors.AsType[refusal](err); err != nil && !refused {
					return err
				}
				log.await(t)
				return nil
			})
		})
	}
}

// A redial closes connections, so one check for forgotten peers (reachable brokers without a route)
// must not trigger a redial. The NATS server itself soon dials a broker that is reachable again.
func TestNoRedialWhileTheServerStillDials(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, nil)
	w := c.wire()
	c.startAll()
	b1 := c.live["b1"]
	w.between("b1", "b2", proxy.Broken)
	b1.awaitDown(t, "b2")
	for _, mode := range []proxy.Mode{proxy.Broken, proxy.Passes} {
		w[[2]string{"b1", "b2"}].Set(mode, mode)
		began := time.Now()
		is, _ := b1.b.isForgotten(t.Context(), 1, new(int))
		// Two starved servers can close each other's routes as duplicates for longer than the backbone waits.
		mayRedial := mode == proxy.Passes && time.Since(began) >= 5*time.Second
		if is && !mayRedial {
			t.Errorf("b2 counts as forgotten with the proxy in mode %s, want the server to get 5 s to dial it", mode)
		}
	}
}
