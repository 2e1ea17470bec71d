package queuegroup

import (
	"io"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/queue"
)

// A stream's consumers are attached here like others, so that they are counted and cancelled. But they get
// no deliveries: their own brokers read the files. Package streamfiles explains why those are durable.

// trimPause is the least time between two ops Trim.
const trimPause = time.Second

// Streams returns the files of the group's streams, or nil for an in-memory group. Safe from any goroutine.
func (g *Group) Streams() *streamfiles.Copy { return g.config.Streams }

// applyToStreams passes an entry's effects to the files.
func (g *Group) applyToStreams(fx *queue.Effects, index uint64) {
	if g.config.Streams == nil || len(fx.Streams) == 0 {
		return
	}
	g.config.Streams.Apply(fx.Streams, index)
	if g.dispatcher != nil && g.hasReaders(fx.Streams) {
		// Readers wait until their broker's replica learns of the commit.
		g.config.Node.SendCommits(func(uint64) bool { return true })
	}
}

func (g *Group) hasReaders(changes []chunks.Change) bool {
	for i := range changes {
		if g.dispatcher.Consumers(changes[i].Queue) > 0 {
			return true
		}
	}
	return false
}

// afterStreamsSynced returns a function that syncs the streams' files, and then writes a checkpoint. The log
// drops the entries with their messages once that checkpoint exists.
func (g *Group) afterStreamsSynced(write func(io.Writer) error) func(io.Writer) error {
	if g.config.Streams == nil {
		return write
	}
	return func(w io.Writer) error {
		if err := g.config.Streams.Sync(); err != nil {
			return err
		}
		return write(w)
	}
}

// nextTrim returns when the leader must next propose to remove old segments, on the group's clock.
func (g *Group) nextTrim() (at int64, any bool) {
	at, any = g.state.NextTrim()
	return max(at, g.trimmedAt+int64(trimPause)), any
}

func (g *Group) proposeTrim() {
	if at, any := g.nextTrim(); any && at <= g.time() {
		g.ownOps, g.trimmedAt = queue.AppendTrim(g.ownOps), g.time()
	}
}

// serveStream answers a gateway.MsgStream.
func (g *Group) serveStream(m *gateway.Message, reply func(*gateway.Message)) {
	info, there := g.state.Stream(m.Queue, m.StreamName())
	since, searches := m.StreamSearch()
	switch {
	case !there:
		reply(gateway.NewReply(queue.ErrNoQueue))
	case m.AsksForNames():
		reply(gateway.NewNamesReply(info, g.state.StreamNames(m.Queue)))
	case searches:
		now := time.Duration(g.time())
		wall := now + g.skew()
		reply(gateway.NewSearchReply(g.state.Search(m.Queue, since, wall.Milliseconds(), now.Milliseconds())))
	default:
		reply(gateway.NewStreamReply(info))
	}
}

// skew returns how far the leader's wall clock is ahead of the group's clock. It returns 0 if no chunk
// needs or can follow the wall clock, and for a difference that is far too small for a step.
func (g *Group) skew() time.Duration {
	if !g.hasStreams {
		return 0
	}
	skew := g.clock.wall().Sub(time.Unix(0, g.time()))
	if skew.Abs() < queue.ClockStep/2 || !g.MayUseFormats() {
		return 0
	}
	return skew
}

// noteNewStreams keeps hasStreams up to date.
func (g *Group) noteNewStreams(created []entry.QueueID) {
	for _, q := range created {
		if _, isStream := g.state.Stream(q, ""); isStream {
			g.hasStreams = true
		}
	}
}

// warnOfStaleOffsets logs one line for an entry, because a broker that returns may bring thousands.
func (g *Group) warnOfStaleOffsets(stale []queue.StaleOffset) {
	if len(stale) == 0 {
		return
	}
	last := stale[len(stale)-1]
	info, _ := g.state.Queue(last.Queue)
	g.loop.Logger().Warn("a stream ignores offsets, because another single active consumer has taken over, or an operator has changed the offset",
		"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "name", last.Name, "offset", last.Offset, "count", len(stale))
}

func (g *Group) warnOfForgottenOffsets(all []queue.ForgottenOffsets) {
	const logged = 20
	for _, f := range all {
		info, _ := g.state.Queue(f.Queue)
		g.loop.Logger().Warn("a stream has too many stored offsets, and forgets the oldest; their readers count as new, and may skip messages",
			"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "count", len(f.Names), "oldest", f.Names[:min(len(f.Names), logged)])
	}
}
