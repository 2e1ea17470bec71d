package queuegroup

import (
	"io"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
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
func (g *Group) applyToStreams(fx *queue.Effects) {
	if g.config.Streams == nil || len(fx.Streams) == 0 {
		return
	}
	g.config.Streams.Apply(fx.Streams)
	if g.dispatcher != nil && g.hasReaders(fx.Streams) {
		// Readers wait until their broker's copy learns of the commit.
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
	if info, there := g.state.Stream(m.Queue, m.StreamName()); there {
		reply(gateway.NewStreamReply(info))
	} else {
		reply(gateway.NewReply(queue.ErrNoQueue))
	}
}
