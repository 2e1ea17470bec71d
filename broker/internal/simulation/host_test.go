package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
)

const (
	backbonePort = 6222
	stopTimeout  = 30 * time.Second
	// plenty is the free space of a healthy disk, and diskFreeLimit the space below which the alarm begins.
	plenty, diskFreeLimit = 1 << 40, 64 << 20
)

// With these sizes, a megabyte of messages leads to rotations, checkpoints and compactions.
var small = broker.Scale{
	SegmentBytes: 128 << 10, SlackBytes: 256 << 10, CheckpointBytes: 64 << 10, ThinBytes: 4 << 10,
	RetainBytes: 64 << 10, RetainReachableBytes: 512 << 10, RecentBytes: 64 << 10,
}

// host is a broker's machine. It starts its broker again whenever that has ended, as systemd does.
type host struct {
	stage.Broker
	r     *run
	joins bool

	wallClock  atomic.Int64 // how far the wall clock is ahead of the process's own
	slowness   atomic.Int64 // added to each sync
	syncs      atomic.Int64 // counts the syncs of all files
	processor  processor
	leaves     atomic.Bool // an operator has asked to remove the broker
	removed    atomic.Bool
	wasSick    atomic.Bool  // the broker has judged itself sick or stalled
	standsBy   atomic.Bool  // the broker is a standby, or joins as one
	isReplaced atomic.Bool  // another cluster has taken the place of the broker's
	hasBadDisk atomic.Bool  // see blow.claimBadDisk
	isDamaged  atomic.Bool  // a file of the present disk was damaged
	needsDisk  atomic.Bool  // the next start is on an empty disk
	listed     atomic.Int64 // how many founders the broker lists: 0 for all, -1 for none

	mu       sync.Mutex
	disk     *memdisk.Disk
	life     *life // nil before the first start
	downtime time.Duration
}

// life is one run of a broker's process.
type life struct {
	process *world.Process
	mount   *memdisk.Mount
	ready   atomic.Bool
	pauses  atomic.Int32       // those that last, because they may overlap
	stop    context.CancelFunc // belongs to the process's bubble
}

func (r *run) addHost(joins bool) {
	n := len(r.hosts) + 1
	h := &host{Broker: stage.Broker{Name: fmt.Sprintf("b%d", n), Host: fmt.Sprintf("127.0.1.%d", n)}, r: r, joins: joins}
	h.insertDisk()
	r.hosts = append(r.hosts, h)
	r.Brokers = append(r.Brokers, h.Broker)
}

// insertDisk gives the host an empty disk.
func (h *host) insertDisk() {
	r := h.r
	disk := memdisk.New(uint64(r.IntN(1 << 30)))
	disk.SetSyncTime(func() time.Duration {
		h.syncs.Add(1)
		return r.Between(0, r.plan.syncTime) + time.Duration(h.slowness.Load())
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disk = disk
}

// now returns the host's disk, and its latest life.
func (h *host) now() (*memdisk.Disk, *life) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.disk, h.life
}

func (h *host) started() bool {
	_, l := h.now()
	return l != nil
}

func (h *host) serves() bool {
	_, l := h.now()
	return l != nil && l.ready.Load() && !l.process.Ended()
}

// switchOn starts the broker, and keeps it running until the run ends or the cluster removes it.
func (h *host) switchOn() {
	r := h.r
	h.start()
	r.background.Go(func() {
		for r.Context().Err() == nil && !h.removed.Load() {
			r.Rest(20*time.Millisecond, 20*time.Millisecond)
			if _, l := h.now(); l.process.Ended() {
				h.restart()
			}
		}
	})
}

func (h *host) restart() {
	h.mu.Lock()
	downtime := h.downtime
	h.downtime = 0
	h.mu.Unlock()
	h.r.Rest(downtime, downtime+100*time.Millisecond)
	if h.needsDisk.Swap(false) {
		h.r.History.Note("%s gets an empty disk", h.Name)
		h.r.noteTears(h)
		h.isDamaged.Store(false)
		h.insertDisk()
	}
	if h.r.Context().Err() == nil && !h.removed.Load() {
		h.start()
	}
}

func (h *host) start() {
	h.r.History.Note("%s starts", h.Name)
	h.mu.Lock()
	defer h.mu.Unlock()
	l := &life{mount: h.disk.Mount()}
	l.process = h.r.World.Start(h.Host, func(p *world.Process) {
		defer l.mount.Detach()
		err := h.serve(p, l)
		if !p.Ended() {
			h.r.Ledger.BrokerEnds(h.Name)
			h.judgeExit(err)
		}
	})
	h.life = l
}

// serve does what the command serve does.
func (h *host) serve(p *world.Process, l *life) error {
	var wanted context.Context
	wanted, l.stop = context.WithCancel(p.Context())
	defer l.stop()
	b, err := broker.Start(wanted, h.config(p, l.mount))
	if err != nil {
		if wanted.Err() != nil {
			return nil
		}
		return err
	}
	l.ready.Store(true)
	h.tellLedger(p, h.r.Ledger.OutageEnds)
	select {
	case <-wanted.Done():
	case err = <-b.Failed():
	}
	l.ready.Store(false)
	h.tellLedger(p, h.r.Ledger.BrokerEnds)
	stopping, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if stopError := b.Stop(stopping); stopError != nil && !p.Ended() {
		h.r.History.Note("%s stops with the error: %v", h.Name, stopError)
	}
	return err
}

// tellLedger does nothing for a killed process, whose goroutines may run on beside its successor.
func (h *host) tellLedger(p *world.Process, record func(broker string)) {
	if !p.Ended() {
		record(h.Name)
	}
}

func (h *host) judgeExit(err error) {
	h.r.History.Note("%s exits: %v", h.Name, err)
	switch {
	case err == nil, errors.Is(err, broker.ErrNewcomer):
	case errors.Is(err, broker.ErrRemoved) && h.leaves.Load():
		h.removed.Store(true)
		h.r.Ledger.OutageEnds(h.Name)
		h.r.Reach(brokerRemoved)
	case errors.As(err, new(broker.Superseded)), errors.Is(err, broker.ErrLost) && h.isReplaced.Load():
		h.removed.Store(true)
	case h.isDamaged.Load() && errors.Is(err, log.ErrDamaged):
		h.r.Fault("%s has noticed its damage", h.Name)
		h.r.Reach(damageNoticed)
		h.needsDisk.Store(true)
	case h.isDamaged.Load() && errors.Is(err, syscall.EIO): // A bit has flipped in a stream's write before its sync.
		h.stayDown(time.Second)
	case h.r.MayFail(h.Name) && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EIO)):
		h.r.Reach(diskEndedBroker)
		h.stayDown(time.Second)
	default:
		h.r.History.Fail("", fmt.Sprintf("%s has failed without a cause: %v", h.Name, err))
	}
}

// stayDown sets the time between the broker's next end and its start.
func (h *host) stayDown(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.downtime = d
}

// kill is kill -9. Like losePower, it works from any bubble.
func (h *host) kill() {
	if _, l := h.now(); l != nil {
		h.tellLedger(l.process, h.r.Ledger.BrokerEnds)
		l.process.Kill()
		l.mount.Detach()
	}
}

func (h *host) losePower() {
	if disk, l := h.now(); l != nil {
		h.tellLedger(l.process, h.r.Ledger.BrokerEnds)
		l.process.LosePower()
		disk.LosePower()
	}
}

func (h *host) config(p *world.Process, mount *memdisk.Mount) broker.Config {
	r := h.r
	c := broker.Config{
		Name: h.Name, Data: "/data", Groups: r.plan.groups, PublishTimeout: r.plan.publishTimeout,
		AMQP: h.Address(stage.AMQP), HTTP: h.Address(stage.HTTP), Stream: h.Address(stage.Stream),
		STOMP: h.Address(stage.STOMP), WebSTOMP: h.Address(stage.WebSTOMP),
		MQTT: h.Address(stage.MQTT), WebMQTT: h.Address(stage.WebMQTT),
		Heartbeat: 10 * time.Second, DiskFreeLimit: diskFreeLimit, EventExchange: r.plan.observed,
		MemoryLimit:    1 << 40, // All brokers share the memory of the test's process.
		Clock:          func() time.Time { return time.Now().Add(time.Duration(h.wallClock.Load())) },
		Logger:         r.loggerFor(h, p),
		Machine:        broker.Machine{Files: watchedFiles{mount, h}, Network: p, Bus: r.bus.For(p), CPU: &h.processor, Scale: small},
		QueuePlacement: "even", // Routes and dead letters then cross groups.
	}
	if r.plan.placesByLoad {
		c.QueuePlacement = ""
	}
	if r.plan.configure != nil {
		r.plan.configure(&c)
	}
	if r.plan.grows {
		c.Groups = 0
	}
	if len(r.hosts) == 1 || h.listed.Load() < 0 {
		return c
	}
	c.ClusterSecret = "the secret of this simulated cluster"
	c.Founders = r.plan.founding
	founders := map[string]string{}
	for _, founder := range r.hosts[:cmp.Or(int(h.listed.Load()), r.plan.founders)] {
		founders[founder.Name] = founder.Address(backbonePort)
		c.Join = append(c.Join, founder.Address(backbonePort))
	}
	if h.joins {
		c.Backbone, c.Standby = h.Address(backbonePort), h.standsBy.Load()
	} else {
		c.Cluster, c.Join = founders, nil
	}
	return c
}
