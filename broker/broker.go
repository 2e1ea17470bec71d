package broker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/management"
	"github.com/mirrormq/mirrormq/broker/internal/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/relocation"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/certificates"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/pause"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// ErrNewcomer is the failure of a broker that discovers that it has lost its data. The caller
// should restart the broker, which then comes back as a new member.
var ErrNewcomer = cluster.ErrDataLost

// Broker is one running MirrorMQ broker.
type Broker struct {
	config  Config
	logger  *slog.Logger
	started time.Time
	session entry.SessionID
	boot    uint64

	log *log.Log
	// metadata is this broker's replica of the topology, and declares queues.
	metadata *metadata.Store
	// groups are the queue groups that this broker has a copy of, and the volatile one.
	groups base.Table[entry.GroupID, *queuegroup.Group]
	// running is true once the groups' loops have been started.
	running bool
	// gateways holds a client for every group, local or remote.
	gateways base.Table[entry.GroupID, *gateway.Client]
	// servers holds the gateway server of each local group.
	servers base.Table[entry.GroupID, *gateway.Server]
	layout  *cluster.Layout
	// members persists the cluster's members for the next start.
	members *cluster.MembersKeeper
	// membersChanged holds a token after the members change. aligning holds a token while copies of
	// groups are being opened or closed.
	membersChanged chan struct{}
	aligning       chan struct{}
	copies         copyKeeper
	// promises records the last log position of each copy that this broker has dropped.
	promises *cluster.Promises
	pause    *pause.Detector
	hurry    chan struct{} // requests an early tick of the gateways
	// cluster tracks the other brokers. There are none while cluster.Alone is true.
	cluster *cluster.Cluster
	// given is Config.Cluster as the operator wrote it. config has the members of the data directory instead.
	given map[string]string
	// opened holds the backbone settings of a broker that started alone and was then opened to
	// others.
	opened atomic.Pointer[httpapi.Opening]
	// joined is set to cluster once the cluster has started. It is safe to read during startup.
	joined atomic.Pointer[cluster.Cluster]
	// keeps limits how much log the groups retain for mirrors: see replicate.Config. Zero means the
	// default.
	keeps struct{ live, absent, tail uint64 }
	// recent limits the memory that all groups use to cache recent entries.
	recent  *replicate.Budget
	metrics *metrics.Registry
	http    *admin.Server
	// management supplies the data for the HTTP API.
	management *management.Source
	server     *amqpserver.Server
	alarms     *alarms
	bodies     *bodies.Source
	// deadLetters is the worker that dead-letters messages of all groups.
	deadLetters *deadletter.Worker
	// mover transfers the messages of queues that have moved to another group.
	mover    *relocation.Worker
	counters *queuegroup.Counters
	ready    atomic.Bool
	// waits is the reason why the broker is not ready.
	waits atomic.Pointer[string]

	amqpListener, amqpsListener, httpListener, httpsListener net.Listener
	prometheusListener                                       net.Listener
	sockets                                                  socketShares
	refusing                                                 bool // see refuseClients

	// certificates are used by the listeners, and clusterCertificates by the links to other brokers.
	// Each is nil without TLS.
	certificates, clusterCertificates *certificates.Source
	nextSecret                        atomic.Pointer[string]

	largestMessage int64 // Config.MaxMessageSize, or less if memory is short

	diskProbe chan struct{} // closed when CheckProgress's last test write has finished

	// context ends when the broker stops; background joins its goroutines. joining prevents spawn
	// from adding a goroutine while stop waits for them.
	context    context.Context
	cancel     context.CancelFunc
	background sync.WaitGroup
	joining    sync.RWMutex

	failOnce      sync.Once
	failure       error // set before failedChannel is closed
	failedChannel chan struct{}
	failed        chan error
	stopOnce      sync.Once
	stopError     error
}

// Start opens the data directory, applies its log, and serves. It returns when clients can connect.
// An error says what is wrong and where, and leaves nothing running.
func Start(ctx context.Context, c Config) (*Broker, error) {
	c, err := c.withDefaults().withOpened()
	if err != nil {
		return nil, err
	}
	if err := c.validate(); err != nil {
		return nil, err
	}
	given := c.Cluster
	if c.Cluster, err = c.peers(c.Logger); err != nil {
		return nil, err
	}
	b := &Broker{
		config: c, given: given, logger: c.Logger, started: time.Now(),
		session: entry.SessionID(base.RandomID()), boot: base.RandomID(),
		counters: &queuegroup.Counters{}, recent: recentBudget(c.MemoryLimit), largestMessage: limitMessages(c),
		metrics:       metrics.NewRegistry(),
		failedChannel: make(chan struct{}), failed: make(chan error, 1), hurry: make(chan struct{}, 1), membersChanged: make(chan struct{}, 1), aligning: make(chan struct{}, 1),
	}
	b.context, b.cancel = context.WithCancel(context.WithoutCancel(ctx))
	b.copies = b.newCopyKeeper()
	if err := b.start(ctx); err != nil {
		stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
		defer cancel()
		return nil, errors.Join(err, b.Stop(stopping))
	}
	return b, nil
}

func (b *Broker) start(ctx context.Context) error {
	b.waitsFor("the log is being applied")
	// Listen first: an address in use is the most common mistake.
	if err := b.listen(); err != nil {
		return err
	}
	if err := b.openLog(); err != nil {
		return err
	}
	b.alarms = &alarms{
		data: b.config.Data, memoryLimit: b.config.MemoryLimit, minFree: b.config.DiskFreeLimit,
		changed: b.alarmed, freeSpace: b.checkpointNow, keepReserve: b.log.KeepReserve,
	}
	b.startHTTP()
	if err := b.openGroups(ctx); err != nil {
		return err
	}
	b.cluster.WarnIfNotMember()
	// Join before starting the loops, which send through the cluster.
	if err := b.joinCluster(ctx); err != nil {
		return err
	}
	b.background.Go(b.cluster.Run)
	// From now on other brokers replicate to this disk.
	b.background.Go(func() { b.alarms.watch(b.context) })
	b.running = true
	opened := b.groups.All()
	go b.metadata.Loop().Run() // It may add more groups.
	for _, g := range opened {
		go g.Loop().Run()
	}
	b.background.Go(b.tickGateways)
	b.background.Go(b.followMembers)
	b.background.Go(func() { b.deadLetters.Run(b.context) })
	b.background.Go(func() { b.mover.Run(b.context) })
	b.management.Open(b.components())
	if err := b.awaitReady(ctx); err != nil {
		if failed := b.whyFailed(); failed != nil && errors.Is(err, context.Canceled) {
			return failed // The failure cancelled the wait.
		}
		return errors.Join(err, b.whyFailed())
	}
	b.announceAddress(ctx)
	if err := b.startAMQP(); err != nil {
		return err
	}
	b.management.Serve(b.server)
	b.background.Go(b.watchLog)
	b.background.Go(b.metadata.Sweep)
	b.background.Go(b.metadata.Spread)
	b.background.Go(b.addAskedGroups)
	b.ready.Store(true)
	if err := b.whyFailed(); err != nil { // The broker may have failed just before it became ready.
		b.ready.Store(false)
		return err
	}
	b.metadata.Loop().Call(func() { b.server.SetCopies(b.layout.PresentCopies()) }) // The number may have changed since startAMQP.
	b.cluster.ApplyAlarms()                                                         // Apply the alarms that arrived before the server existed.
	for _, p := range b.cluster.Peers() {
		if !p.Up { // A peer that never connected is never reported as down.
			b.spawn(func() { b.deleteMemoryQueues(p.Name) })
		}
	}
	b.server.CloseOrphans(nil, nil)
	b.logger.Info("broker is ready", "name", b.config.Name, "data", b.config.Data,
		"amqp", listensOn(b.amqpListener), "amqps", listensOn(b.amqpsListener), "http", listensOn(b.httpListener), "https", listensOn(b.httpsListener),
		"took", time.Since(b.started).Round(time.Millisecond))
	return nil
}

// watchLog fails the broker when its log fails, because the disk may no longer hold the confirmed
// data.
func (b *Broker) watchLog() {
	select {
	case <-b.log.Failed():
		b.fail(b.log.Err())
	case <-b.context.Done():
	}
}

// fail records a fatal error. The broker stops confirming at once. Its owner receives the error
// from Failed and calls Stop.
func (b *Broker) fail(err error) {
	b.failOnce.Do(func() {
		b.failure = err
		b.waitsFor("the broker has failed")
		b.ready.Store(false)
		close(b.failedChannel)
		b.failed <- err
	})
}

// readFailed handles an error from reading the log. In a cluster a damaged log is fatal: other
// brokers have the missing data, and this one must neither serve nor lead without it. A broker with
// the only copy of a group (it is alone, or others are still joining) keeps running and serves the
// messages that it can read.
func (b *Broker) readFailed(err error) {
	if b.cluster.Mirrored() && errors.Is(err, log.ErrDamaged) {
		b.fail(err)
	}
}

// closeOrphans closes the connections of deleted users and vhosts.
func (b *Broker) closeOrphans(users, vhosts []string) {
	if b.ready.Load() { // Otherwise start closes them before it returns.
		b.server.CloseOrphans(users, vhosts)
	}
}

// whyFailed returns the broker's fatal error, or nil if it has not failed.
func (b *Broker) whyFailed() error {
	if base.IsClosed(b.failedChannel) {
		return b.failure
	}
	return nil
}

// Failed returns a channel that receives the broker's fatal error. The caller must then call Stop.
func (b *Broker) Failed() <-chan error { return b.failed }

// AMQPAddr is the address of the AMQP listener, nil for none.
func (b *Broker) AMQPAddr() net.Addr { return address(b.amqpListener) }

// AMQPSAddr is the address of the AMQP listener with TLS, nil for none.
func (b *Broker) AMQPSAddr() net.Addr { return address(b.amqpsListener) }

// HTTPAddr is the address of the HTTP listener, nil for none.
func (b *Broker) HTTPAddr() net.Addr { return address(b.httpListener) }

// HTTPSAddr is the address of the HTTP listener with TLS, nil for none.
func (b *Broker) HTTPSAddr() net.Addr { return address(b.httpsListener) }

// listensOn is a listener's address for the log, "-" for none.
func listensOn(l net.Listener) string {
	if l == nil {
		return "-"
	}
	return l.Addr().String()
}

func address(l net.Listener) net.Addr {
	if l == nil {
		return nil
	}
	return l.Addr()
}

// spawn runs f in a goroutine that Stop waits for. If the broker is already stopping, it returns
// false without running f, so it is safe to call at any time.
func (b *Broker) spawn(f func()) bool {
	b.joining.RLock()
	defer b.joining.RUnlock()
	if b.context.Err() != nil {
		return false
	}
	b.background.Go(f)
	return true
}

// living returns the reachable brokers in order, including this one.
func (b *Broker) living() []string {
	if b.cluster == nil {
		return []string{b.config.Name}
	}
	return b.cluster.Living()
}

// serving returns the living brokers, plus removed brokers that still have clients.
func (b *Broker) serving() []string {
	if b.cluster == nil {
		return []string{b.config.Name}
	}
	return b.cluster.Serving()
}

// withQuorum returns a context that ends with ctx, or when one of the groups loses its majority:
// see cluster.UntilMinority.
func (b *Broker) withQuorum(ctx context.Context, groups ...entry.GroupID) (context.Context, context.CancelFunc) {
	if b.cluster == nil {
		return context.WithCancel(ctx)
	}
	return b.cluster.UntilMinority(ctx, groups...)
}
