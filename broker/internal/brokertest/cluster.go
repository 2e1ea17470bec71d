package brokertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// startTimeout is how long a test waits for brokers to start.
const startTimeout = 10 * Timeout

// Cluster runs the brokers b1…bN, each with its own directory and ports, over a real backbone.
type Cluster struct {
	T        testing.TB
	Names    []string
	Configs  map[string]broker.Config
	Brokers  map[string]*broker.Broker // the running brokers
	Isolated map[string]bool           // the brokers that can't reach a majority
	// Launch starts one broker. It is broker.Start unless a test replaces it.
	Launch func(context.Context, broker.Config) (*broker.Broker, error)
}

// StartCluster starts n brokers with one queue group. They are stopped when the test ends.
func StartCluster(t testing.TB, n int, change ...func(*broker.Config)) *Cluster {
	t.Helper()
	c := NewCluster(t, n, change...)
	c.SetUp()
	return c
}

// NewCluster is like StartCluster, but starts no broker yet.
func NewCluster(t testing.TB, n int, change ...func(*broker.Config)) *Cluster {
	t.Helper()
	Admit(t)
	c := &Cluster{T: t, Launch: broker.Start, Configs: map[string]broker.Config{}, Brokers: map[string]*broker.Broker{}, Isolated: map[string]bool{}}
	addresses := make(map[string]string)
	for i := range n {
		name := fmt.Sprintf("b%d", i+1)
		c.Names = append(c.Names, name)
		addresses[name] = FreeAddress(t)
	}
	for _, name := range c.Names {
		config := newConfig(t, name)
		config.Groups, config.Cluster, config.ClusterSecret = 1, addresses, "of this test"
		config.PublishTimeout = 20 * Timeout // Avoid nacks on a busy machine.
		config.Machine.Scale.FoundingPatience = 100 * time.Millisecond
		config.Machine.Scale.FoundingDelay = time.Millisecond
		for _, f := range change {
			f(&config)
		}
		c.Configs[name] = config
	}
	t.Cleanup(func() {
		for _, name := range c.Names { // Mark all brokers as isolated; otherwise the last one to stop would wait seconds for a leader.
			c.Isolated[name] = true
		}
		c.Stop(c.Running()...)
	})
	return c
}

// StartFormedCluster is like StartCluster, but also waits until the cluster accepts membership
// changes.
func StartFormedCluster(t testing.TB, n int, change ...func(*broker.Config)) *Cluster {
	t.Helper()
	c := NewCluster(t, n, change...)
	c.SetUpFormed()
	return c
}

// SetUp starts all brokers for the first time. CI may repeat a test that times out here.
func (c *Cluster) SetUp() {
	c.T.Helper()
	testsupport.SetUp(c.T, startTimeout, func(ctx context.Context) error { return c.start(ctx, c.Names) })
}

// SetUpFormed is like SetUp, but also waits until the cluster accepts membership changes.
func (c *Cluster) SetUpFormed() {
	c.T.Helper()
	testsupport.SetUp(c.T, startTimeout, func(ctx context.Context) error {
		if err := c.start(ctx, c.Names); err != nil {
			return err
		}
		return wait.Poll(ctx, func() error {
			for name, b := range c.Brokers {
				if !isFormed(c.T, b) {
					return fmt.Errorf("%s does not know the members, or does not use the newest format level", name)
				}
				// A majority is enough for all that, and the last route may come seconds later.
				if slices.ContainsFunc(c.Status(name).Brokers, func(m apitypes.Broker) bool { return !m.Running }) {
					return fmt.Errorf("%s does not reach all brokers", name)
				}
			}
			return nil
		})
	})
}

// Eventually waits until a condition holds.
func (c *Cluster) Eventually(what string, holds func() bool) {
	c.T.Helper()
	wait.For(c.T, what, holds)
}

// Start starts or restarts brokers in the middle of a test.
func (c *Cluster) Start(names ...string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	Must(c.T, c.start(ctx, names))
}

// start starts brokers concurrently, because each waits for the others. It returns the errors of the
// brokers that ran out of time. Any other error ends the test, so that no timeout can hide it.
func (c *Cluster) start(ctx context.Context, names []string) (timeouts error) {
	c.T.Helper()
	var mu sync.Mutex
	c.Each(names, func(name string) error {
		b, err := c.StartRetrying(ctx, c.Configs[name])
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil:
			c.Brokers[name], c.Isolated[name] = b, false
		case ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded):
			timeouts = errors.Join(timeouts, fmt.Errorf("broker %s: %w", name, err))
		default:
			return err
		}
		return nil
	})
	return timeouts
}

// StartRetrying starts a broker. If the broker discovers that it has lost its data, StartRetrying
// starts it again, as a new member.
func (c *Cluster) StartRetrying(ctx context.Context, config broker.Config) (*broker.Broker, error) {
	// A broker that waits long for a majority closes its ports for messages, and binds them again later.
	// If the kernel had chosen such a port, it could give the port to another socket meanwhile.
	for _, address := range []*string{&config.AMQP, &config.AMQPS, &config.MQTT, &config.STOMP, &config.Stream} {
		if *address == "127.0.0.1:0" {
			*address = FreeAddress(c.T)
		}
	}
	b, err := c.Launch(ctx, config)
	if errors.Is(err, broker.ErrNewcomer) {
		b, err = c.Launch(ctx, config)
	}
	return b, err
}

// Stop stops brokers as SIGTERM does, and waits until they have stopped. An isolated broker gets a
// short timeout, since it can't finish its pending work.
func (c *Cluster) Stop(names ...string) {
	c.T.Helper()
	stopping := make(map[string]*broker.Broker)
	for _, name := range names {
		stopping[name] = c.Brokers[name]
		delete(c.Brokers, name)
	}
	c.Each(names, func(name string) error {
		grace := Timeout
		if c.Isolated[name] {
			grace = 100 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(context.Background(), grace)
		defer cancel()
		err := stopping[name].Stop(ctx)
		if c.Isolated[name] && err != nil && err.Error() == context.DeadlineExceeded.Error() {
			return nil // Only an HTTP connection has outlasted the short timeout.
		}
		return err
	})
}

// Each calls f for all names concurrently, and waits for the calls to return.
func (c *Cluster) Each(names []string, f func(name string) error) {
	c.T.Helper()
	var wait sync.WaitGroup
	for _, name := range names {
		wait.Go(func() {
			if err := f(name); err != nil {
				c.T.Errorf("broker %s: %v", name, err)
			}
		})
	}
	wait.Wait()
	if c.T.Failed() {
		c.T.FailNow()
	}
}

// Running returns the names of the running brokers.
func (c *Cluster) Running() (names []string) {
	for _, name := range c.Names {
		if c.Brokers[name] != nil {
			names = append(names, name)
		}
	}
	return names
}

// Others returns the running brokers except the given ones.
func (c *Cluster) Others(but ...string) []string {
	return slices.DeleteFunc(c.Running(), func(name string) bool { return slices.Contains(but, name) })
}

// Address returns a running broker's AMQP address.
func (c *Cluster) Address(name string) string { return c.Brokers[name].AMQPAddr().String() }

// Standalone makes the only broker of a Cluster start without a backbone.
func Standalone(c *broker.Config) { c.Cluster, c.ClusterSecret = nil, "" }

// KeepingClients makes a broker without a majority keep its clients, as by default it does only for 3 s.
func KeepingClients(c *broker.Config) { c.PauseMinority = new(false) }
