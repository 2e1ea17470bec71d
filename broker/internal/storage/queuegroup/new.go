package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/bounds"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/capture"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/measuring"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// New returns a group whose loop is not running yet. It creates each part after the parts that it calls.
func New(c Config) *Group {
	if c.Clock == nil {
		c.Clock = clustertime.New(clustertime.Config{Wall: c.Loop.Now, Monotonic: c.Loop.Now})
	}
	g := &Group{config: c, loop: c.Loop, server: c.Server}
	g.Replica = &replica.Replica{ID: c.ID, InMemory: c.Node == nil, Loop: c.Loop, Bodies: c.Bodies, Topology: c.Metadata, State: c.State}
	g.Replica.Clock = c.Clock.Group(c.ID)
	g.addStorageParts(&c)
	g.addDeliveryParts(&c)
	g.addDeletionParts(&c)
	g.addRequestParts(&c)

	g.applied.init(c.State.Applied())
	g.loop.SetMachine(g)
	g.loop.AllowEarly(g.early.allowsEarly)
	if c.Checkpoints != nil {
		c.Checkpoints.SetState(g)
	}
	g.server.Handle(&handler{g, g.settlements, g.resumptions, g.sessions})
	return g
}

// addStorageParts creates the parts that look after the stored messages.
func (g *Group) addStorageParts(c *Config) {
	g.recorder = counting.NewRecorder(g.Replica, c.Counters)
	g.Deaths = deaths.NewTracker(g.Replica, g.recorder, deaths.Config{Worker: c.DeadLetters, Room: c.Room, IsEnding: c.IsEnding})
	g.rejections = deaths.NewRejections(g.Deaths)
	g.Bounds = bounds.NewWatcher(g.Replica)
	g.Captures = capture.NewSet(g.Replica)
	g.tracer = &tracer{replica: g.Replica, deaths: g.Deaths, tap: c.Tap, spawn: c.Spawn, isEnding: c.IsEnding}
	g.compaction = &compaction{
		replica: g.Replica, captures: g.Captures, tracer: g.tracer, checkpoints: c.Checkpoints, thinner: c.Thinner,
		onFreed: c.OnFreed, hasSavedState: c.KeepsFormerState,
	}
	g.streams = &streams{replica: g.Replica, node: c.Node, files: c.Streams}
	g.Delays = &Delays{replica: g.Replica}
	g.Policies = &Policies{replica: g.Replica, metadata: c.Metadata}
	g.measurer = measuring.New(g.Replica, c.Spawn)
	g.Load = load.NewMeter(g.Replica)
	g.memory = &memoryLimits{replica: g.Replica, maxPending: c.MaxPending}
}

// addDeliveryParts creates the parts that know the sessions and send them messages.
func (g *Group) addDeliveryParts(c *Config) {
	g.consumers = newConsumers()
	g.ttl = new(queueTimers)
	g.sessions = &sessionLog{replica: g.Replica, deaths: g.Deaths, server: c.Server}
	g.absence = &absence{replica: g.Replica, server: c.Server, metadata: c.Metadata, mayHaveClients: c.MayHaveClients}
	g.early = &earlyEntries{replica: g.Replica, consumers: g.consumers, sessions: g.sessions, cluster: c.Cluster}
	g.requeues = &requeues{replica: g.Replica, consumers: g.consumers}
	g.deliveries = &deliveries{
		replica: g.Replica, deaths: g.Deaths, consumers: g.consumers, requeues: g.requeues,
		server: c.Server, cluster: c.Cluster,
	}
}

// addDeletionParts creates the parts that delete queues.
func (g *Group) addDeletionParts(c *Config) {
	g.expiry = &queueExpiry{
		replica: g.Replica, deaths: g.Deaths, ttl: g.ttl, absence: g.absence,
		metadata: c.Metadata,
	}
	g.Deletions = &Deletions{
		replica: g.Replica, deaths: g.Deaths, ttl: g.ttl, absence: g.absence,
		deliveries: g.deliveries, metadata: c.Metadata, onLost: c.OnLost, pending: make(map[entry.QueueID][]func()),
	}
	g.autoDelete = &autoDelete{
		replica: g.Replica, recorder: g.recorder, deaths: g.Deaths, consumers: g.consumers, ttl: g.ttl,
		sessions: g.sessions, absence: g.absence, requeues: g.requeues,
		deletions: g.Deletions, metadata: c.Metadata,
	}
}

// addRequestParts creates the parts that serve the requests of gateways and operators.
func (g *Group) addRequestParts(c *Config) {
	g.claims = &claims{
		replica: g.Replica, deaths: g.Deaths, consumers: g.consumers, sessions: g.sessions, absence: g.absence,
	}
	g.attachments = &attachments{
		replica: g.Replica, recorder: g.recorder, consumers: g.consumers, ttl: g.ttl, early: g.early,
		requeues: g.requeues, autoDelete: g.autoDelete, claims: g.claims,
	}
	g.attachRequests = &attachRequests{
		replica: g.Replica, recorder: g.recorder, consumers: g.consumers, ttl: g.ttl, sessions: g.sessions,
		deliveries: g.deliveries, deletions: g.Deletions, claims: g.claims,
		attachments: g.attachments,
	}
	g.turns = &turns{replica: g.Replica, consumers: g.consumers, cluster: c.Cluster, detach: g.attachments.detach}
	g.closings = &closings{replica: g.Replica, consumers: g.consumers, requeues: g.requeues, autoDelete: g.autoDelete}
	g.resumptions = &resumptions{
		replica: g.Replica, consumers: g.consumers, sessions: g.sessions, absence: g.absence, requeues: g.requeues,
		deliveries: g.deliveries, attachments: g.attachments, closings: g.closings, server: c.Server,
		cluster: c.Cluster,
	}
	g.forecaster = &forecaster{replica: g.Replica}
	g.sequences = &sequences{loop: g.Replica.Loop}
	g.settlements = &settlements{
		replica: g.Replica, recorder: g.recorder, consumers: g.consumers, requeues: g.requeues,
		forecaster: g.forecaster, sequences: g.sequences,
	}
	g.Counts = &Counts{replica: g.Replica, recorder: g.recorder, deaths: g.Deaths}
	g.questions = &questions{
		replica: g.Replica, ttl: g.ttl, requeues: g.requeues,
		deliveries: g.deliveries, deletions: g.Deletions, forecaster: g.forecaster,
		counts: g.Counts, node: c.Node,
	}
	g.gets = &gets{
		replica: g.Replica, recorder: g.recorder, ttl: g.ttl, requeues: g.requeues,
		deliveries: g.deliveries, questions: g.questions, server: c.Server,
	}
	g.purges = &purges{replica: g.Replica, delays: g.Delays, server: c.Server}
	g.demand = &demand{replica: g.Replica}
	g.Operator = &Operator{replica: g.Replica, early: g.early, server: c.Server}
	g.Moves = &Moves{replica: g.Replica, deaths: g.Deaths, absence: g.absence, expiry: g.expiry, operator: g.Operator}
}
