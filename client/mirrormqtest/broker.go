package mirrormqtest

import (
	"context"

	"github.com/mirrormq/mirrormq/broker"
)

// Broker is one broker of a Cluster. It keeps its addresses and its data through all faults.
type Broker struct {
	cluster    *Cluster
	config     broker.Config
	amqp, http string   // the addresses for clients
	process    *process // nil while the broker is killed
}

// process is one run of a broker, from its start to its kill.
type process struct {
	cancel  context.CancelFunc // ends a start that still waits
	started chan struct{}      // closed when the next two fields are set
	broker  *broker.Broker
	err     error
}

// Name returns b1, b2 or b3.
func (b *Broker) Name() string { return b.config.Name }

// URL returns the broker's AMQP URL, for the user guest.
func (b *Broker) URL() string { return amqpURL(b.amqp) }

// HTTPURL returns the root URL of the broker's HTTP API, for the user guest.
func (b *Broker) HTTPURL() string { return httpURL(b.http) }

// Kill ends the broker as a crash would: its connections close without a word, and it hands nothing over.
func (b *Broker) Kill() {
	b.cluster.network.set(b.Name(), killed)
	p := b.process
	if p == nil {
		return
	}
	b.process = nil
	p.cancel()
	<-p.started
	if p.err == nil {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = p.broker.Stop(ended) // It reaches nobody, and reports that it had no time.
	}
}

// Pause makes the broker fall silent, as a frozen machine does. Its connections stay open, but nothing passes
// until Resume. The other brokers give it up after about a second.
func (b *Broker) Pause() {
	if b.process != nil {
		b.cluster.network.set(b.Name(), paused)
	}
}

// Resume ends a pause. The bytes that were sent meanwhile then arrive. It returns as Restart does.
func (b *Broker) Resume() {
	b.cluster.t.Helper()
	if b.process == nil {
		b.cluster.t.Fatalf("mirrormqtest: %s is killed, so it can't resume: use Restart", b.Name())
	}
	b.cluster.network.set(b.Name(), running)
	b.cluster.awaitReady()
}

// Restart starts the broker on its data, after a Kill if it still runs. It returns when all running brokers are ready,
// and reach each other. A broker without a majority can't become ready, so Restart then returns at once.
func (b *Broker) Restart() {
	b.cluster.t.Helper()
	b.Kill()
	b.start()
	b.cluster.awaitReady()
}

// start doesn't wait, because a broker's start needs the other brokers.
func (b *Broker) start() {
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{cancel: cancel, started: make(chan struct{})}
	b.process = p
	b.cluster.network.set(b.Name(), running)
	go func() {
		defer close(p.started)
		p.broker, p.err = broker.Start(ctx, b.config)
	}()
}

// hasStarted reports whether the start has succeeded, or returns why it has failed.
func (p *process) hasStarted() (bool, error) {
	select {
	case <-p.started:
		return p.err == nil, p.err
	default:
		return false, nil
	}
}
