package broker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/management"
	"github.com/mirrormq/mirrormq/broker/internal/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/queuemove"
	"github.com/mirrormq/mirrormq/internal/admin"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/certificates"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/pause"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// ErrNewcomer ends a broker that finds out that it has lost its data. The owner
// is to start it again: it is another member then.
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
	// running says that the loops of all groups run.
	running bool
	// gateways are the ways to all groups.
	gateways base.Table[entry.GroupID, *gateway.Client]
	// servers are where the groups on this broker serve gateways.
	servers base.Table[entry.GroupID, *gateway.Server]
	layout  *cluster.Layout
	// members keeps the cluster's members for the next start.
	members *cluster.MembersKeeper
	// membersChanged has a token when they have changed, aligning while copies of groups are opened and
	// closed.
	membersChanged chan struct{}
	aligning       chan struct{}
	copies         copyKeeper
	// promises are how far the copies reached that were given up.
	promises *cluster.Promises
	pause    *pause.Detector
	hurry    chan struct{} // has gateways tick soon
	// cluster are the other brokers; there are none as long as it is Alone.
	cluster *cluster.Cluster
	// given is Config.Cluster as the operator wrote it. config has the members of the data directory instead.
	given map[string]string
	// opened is how others reach this broker if it has been alone until then.
	opened atomic.Pointer[admin.Opening]
	// joined is cluster once it is started, for who asks while the broker starts.
	joined atomic.Pointer[cluster.Cluster]
	// keeps bounds what the groups keep of their logs for mirrors: see
	// replicate.Config. Zero for the usual.
	keeps struct{ live, absent, tail uint64 }
	// recent bounds what all groups keep in memory of their recent entries.
	recent  *replicate.Budget
	metrics *admin.Metrics
	http    *admin.Server
	// management is what the HTTP API shows.
	management *management.Source
	server     *amqpserver.Server
	alarms     *alarms
	bodies     *bodies.Source
	// deadLetters is the worker that dead-letters messages of all groups.
	deadLetters *deadletter.Worker
	// mover brings the messages of queues that have gone to another group.
	mover    *queuemove.Worker
	counters *queuegroup.Counters
	ready    atomic.Bool
	// waits is what clients have to wait for unless the broker is ready.
	waits atomic.Pointer[string]

	amqpListener, amqpsListener, httpListener, httpsListener net.Listener
	prometheusListener                                       net.Listener
	sockets                                                  socketShares
	refusing                                                 bool // see refuseClients

	// certificates are those of the listeners, and clusterCertificates those of the links
	// to other brokers; nil without TLS.
	certificates, clusterCertificates *certificates.Source
	nextSecret                        atomic.Pointer[string]

	largestMessage int64 // Config.MaxMessageSize, or less if memory is short

	diskProbe chan struct{} // CheckProgress's: closed when its last change is on disk

	// context ends when the broker stops; background joins its goroutines.
	// joining keeps spawn from adding one while they are waited for.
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

// Start opens the data directory, applies its log, and serves. It returns when
// clients can connect. Errors name what is wrong and where; nothing is left
// running then.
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
		metrics:       admin.NewMetrics(admin.MetricsConfig{}),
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
	// Addresses first: that one is taken is the most common mistake.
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
	// Before the loops, which speak through it.
	if err := b.joinCluster(ctx); err != nil {
		return err
	}
	b.background.Go(b.cluster.Run)
	// Others copy to this disk from now on.
	b.background.Go(func() { b.alarms.watch(b.context) })
	b.running = true
	opened := b.groups.All()
	go b.metadata.Loop().Run() // It may add others.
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
			return failed // That has ended the wait.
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
	if err := b.whyFailed(); err != nil { // It may have just then.
		b.ready.Store(false)
		return err
	}
	b.metadata.Loop().Call(func() { b.server.SetCopies(b.layout.PresentCopies()) }) // They may have changed since it was made.
	b.cluster.ApplyAlarms()                                                         // Alarms were heard of before there were publishers.
	for _, p := range b.cluster.Peers() {
		if !p.Up { // Of one that was never met nobody says that it is lost.
			b.spawn(func() { b.deleteMemoryQueues(p.Name) })
		}
	}
	b.server.CloseOrphans(nil, nil)
	b.logger.Info("broker is ready", "name", b.config.Name, "data", b.config.Data,
		"amqp", listensOn(b.amqpListener), "amqps", listensOn(b.amqpsListener), "http", listensOn(b.httpListener), "https", listensOn(b.httpsListener),
		"took", time.Since(b.started).Round(time.Millisecond))
	return nil
}

// watchLog ends the broker when its log has failed: what is on disk is no
// longer what was promised.
func (b *Broker) watchLog() {
	select {
	case <-b.log.Failed():
		b.fail(b.log.Err())
	case <-b.context.Done():
	}
}

// fail is told of an error that the broker cannot go on after. It stops
// confirming at once; Failed tells the owner, who stops it.
func (b *Broker) fail(err error) {
	b.failOnce.Do(func() {
		b.failure = err
		b.waitsFor("the broker has failed")
		b.ready.Store(false)
		close(b.failedChannel)
		b.failed <- err
	})
}

// readFailed is told of an error of reading what is in the log. In a cluster, a
// log that is damaged ends the broker: the others have what it lacks, and it must
// neither serve nor lead with what is left. A broker that has the only copy of a group,
// as one alone and one that others are just joining, has nobody to leave its messages
// to, and goes on with those that it can read.
func (b *Broker) readFailed(err error) {
	if b.cluster.Mirrored() && errors.Is(err, log.ErrDamaged) {
		b.fail(err)
	}
}

// closeOrphans is told of users and vhosts that were deleted.
func (b *Broker) closeOrphans(users, vhosts []string) {
	if b.ready.Load() { // Else start does it before anybody is told that the broker is ready.
		b.server.CloseOrphans(users, vhosts)
	}
}

// whyFailed is the error that the broker can't go on after, nil while it can.
func (b *Broker) whyFailed() error {
	if base.IsClosed(b.failedChannel) {
		return b.failure
	}
	return nil
}

// Failed receives the error that the broker cannot go on after: the owner is to
// call Stop.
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

// spawn runs f beside the broker, which waits for it when it stops; false when it
// does already. It is for those who do not know whether the broker runs.
func (b *Broker) spawn(f func()) bool {
	b.joining.RLock()
	defer b.joining.RUnlock()
	if b.context.Err() != nil {
		return false
	}
	b.background.Go(f)
	return true
}

// living are the brokers that can be reached, this one among them, in order.
func (b *Broker) living() []string {
	if b.cluster == nil {
		return []string{b.config.Name}
	}
	return b.cluster.Living()
}

// serving are the living brokers and those that were removed and still have clients.
func (b *Broker) serving() []string {
	if b.cluster == nil {
		return []string{b.config.Name}
	}
	return b.cluster.Serving()
}

// withQuorum returns a context that ends with ctx, or when nothing can be committed in
// one of the groups: see cluster.
func (b *Broker) withQuorum(ctx context.Context, groups ...entry.GroupID) (context.Context, context.CancelFunc) {
	if b.cluster == nil {
		return context.WithCancel(ctx)
	}
	return b.cluster.UntilMinority(ctx, groups...)
}
