package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// waiter is a broker whose start may wait for ever.
type waiter struct {
	cancel context.CancelFunc
	// started is closed when Start has returned. The next two fields then hold its results.
	started chan struct{}
	broker  *broker.Broker
	err     error

	mu  sync.Mutex
	log strings.Builder
}

func (w *waiter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

func (w *waiter) logged() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

func (w *waiter) stop() {
	w.cancel()
	<-w.started
	if w.broker != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		_ = w.broker.Stop(ctx) // It may lack a majority by now.
	}
}

func launch(c *bt.Cluster, config broker.Config) *waiter {
	ctx, cancel := context.WithCancel(context.Background())
	w := &waiter{cancel: cancel, started: make(chan struct{})}
	config.Logger = slog.New(slog.NewTextHandler(w, nil))
	go func() {
		defer close(w.started)
		w.broker, w.err = c.StartRetrying(ctx, config)
	}()
	c.T.Cleanup(w.stop)
	return w
}

// loseDisks starts stopped founders with empty data directories. They listen for as long as the test waits, because
// a starved broker may dial them late. The simulation shows that the real delay is enough for a healthy one.
func loseDisks(c *bt.Cluster, founders []string) map[string]*waiter {
	all := make(map[string]*waiter)
	for _, name := range founders {
		config := c.Configs[name]
		config.Data, config.Machine.Scale.FoundingDelay = c.T.TempDir(), bt.Timeout
		all[name] = launch(c, config)
	}
	return all
}

// awaitHint waits until a founder's log has a text. The founder must not become ready meanwhile.
func (w *waiter) awaitHint(c *bt.Cluster, text string) {
	c.T.Helper()
	c.Eventually("a founder to log "+text, func() bool {
		select {
		case <-w.started:
			c.T.Fatalf("the start of an empty founder has returned %v, want it to wait:\n%s", w.err, w.logged())
		default:
		}
		return strings.Contains(w.logged(), text)
	})
}

// growWithMessages lets brokers join, and stores messages in a group that has no replica on a founder.
func growWithMessages(t *testing.T, c *bt.Cluster, joiners int) (joined []string) {
	first := c.Configs["b1"]
	for range joiners {
		name := fmt.Sprint("b", len(c.Names)+1)
		c.JoinAt(name, first.ClusterSecret, first.Cluster["b1"])
		c.Eventually(name+" to be active", func() bool { return c.Member("b1", name).State == "active" })
		joined = append(joined, name)
	}
	replicas := min(joiners, 3)
	c.Post("b1", "settings", map[string]int{"copies": replicas}, 200)
	c.Post("b1", "place", apitypes.GroupPlace{Group: uint32(bt.FirstGroup), Brokers: joined[:replicas]}, 200)
	c.AwaitReplicas(replicas)
	p := bt.Confirming(t, c.Address(joined[0]))
	p.Declare("kept", bt.DurableQueue)
	p.Publish("", "kept", "old")
	p.ExpectAcks(1, 1)
	return joined
}

func externalNATS(t *testing.T) func(*broker.Config) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true})
	bt.Must(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(bt.Timeout) {
		t.Fatal("the NATS server is not ready")
	}
	return func(c *broker.Config) { c.NATS = s.ClientURL() }
}

func TestFoundersThatLostTheirDisksWaitToBeReplaced(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name, rule         string
		founders, joiners  int
		hasNATS, growsList bool
	}{
		{name: "all three founders", founders: 3, joiners: 4},
		{name: "external NATS", founders: 2, joiners: 3, hasNATS: true},
		{name: "a list of one", founders: 1, joiners: 2},
		{name: "a list of one that needs all", rule: "all", founders: 1, joiners: 2},
		{name: "a list that differs from the founders", founders: 1, joiners: 3, growsList: true},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			changes := []func(*broker.Config){func(c *broker.Config) { c.Founders = row.rule }}
			if row.hasNATS {
				changes = append(changes, externalNATS(t))
			}
			c := bt.StartFormedCluster(t, row.founders, changes...)
			if row.growsList {
				joinAsListed(c, "b2")
			}
			founders := slices.Clone(c.Names)
			at := growWithMessages(t, c, row.joiners)[0]
			c.Stop(founders...)
			lost := loseDisks(c, founders)
			for _, name := range founders {
				lost[name].awaitHint(c, "mirrormq replace "+name)
			}
			for _, name := range founders {
				c.Eventually(name+" to be replaced", func() bool {
					status, _ := bt.Try(t, c.Brokers[at], bt.Guest, "POST", "cluster/replace", fmt.Sprintf(`{"broker":%q}`, name))
					return status/100 == 2 || c.Reaches(at, name)
				})
				<-lost[name].started
				bt.Must(t, lost[name].err)
			}
			bt.Confirming(t, lost["b1"].broker.AMQPAddr().String()).ExpectQueue("kept", "old")
		})
	}
}

// joinAsListed lets a broker join b1, and gives both a list of the two for their next start.
func joinAsListed(c *bt.Cluster, name string) {
	first := c.Configs["b1"]
	c.JoinAt(name, first.ClusterSecret, first.Cluster["b1"])
	second := c.Configs[name]
	first.Cluster = map[string]string{"b1": first.Cluster["b1"], name: second.Backbone}
	second.Cluster, second.Join = first.Cluster, nil
	c.Configs["b1"], c.Configs[name] = first, second
}

// The one broker that joined has no majority, so it can't admit the founders.
func TestFoundersWaitForTheRecoveryOfAJoinedMinority(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 2)
	founders := slices.Clone(c.Names)
	growWithMessages(t, c, 1)
	c.Isolated["b1"], c.Isolated["b2"], c.Isolated["b3"] = true, true, true
	c.Stop(c.Names...)
	survivor := launch(c, c.Configs["b3"])
	lost := loseDisks(c, founders)
	for _, w := range lost {
		w.awaitHint(c, "A majority is lost for good")
	}
	for _, w := range []*waiter{lost["b1"], lost["b2"], survivor} {
		w.stop()
	}

	bt.Must(t, bt.OpenSurvivor(t, c.Configs["b3"].Data).Begin(""))
	c.Start("b3")
	c.Names = []string{"b3"}
	for _, name := range founders {
		c.JoinAt(name, c.Configs["b3"].ClusterSecret, c.Configs["b3"].Backbone)
	}
	bt.Confirming(t, c.Address("b1")).ExpectQueue("kept", "old")
}
