//go:build !race

package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// simSeedsPerStreamRun scales -sim.seeds down. A run takes a few seconds.
const simSeedsPerStreamRun = 60

func TestSimulatedStreamsKeepTheirMessages(t *testing.T) {
	testsupport.Long(t)
	for _, seed := range scaledSeeds(simSeedsPerStreamRun) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			mustRepeat(t, seed, func() uint64 { return playStreams(t, seed) })
		})
	}
}

// playStreams returns the hash of the run's history.
func playStreams(t *testing.T, seed uint64) (hash uint64) {
	plan := simPlan{
		name: "streams", streams: true, brokers: 3, founders: 3, replicas: 3, groups: 1, crash: 3, pause: 10, cut: 5, stop: 10, stall: 10, transfer: 6,
		lose: 2000, slow: 2 * time.Millisecond, checkpoint: 96 << 10, keep: 1, size: 4 << 10, usual: "majority",
	}
	if seed%2 == 1 { // One broker has no replica, and the replicas move.
		plan.brokers, plan.founders, plan.moves = 4, 4, 8
	}
	inBubble(t, seed, plan, func(s *simulation) {
		s.processor.hold()
		defer s.processor.end()
		r := &simStreams{s: s}
		r.begin()
		s.until(10*time.Minute, "there were enough faults", func() string {
			if n := s.counts; n.crashes < 4 || n.cuts == 0 || n.installed == 0 || n.tornFiles == 0 || n.flipped == 0 || r.streams[1].first == 0 || r.streams[2].first == 0 {
				return fmt.Sprintf("the counts are %+v", n)
			}
			return ""
		})
		s.heal()
		r.readAll()
		s.until(5*time.Minute, "all copies are equal", r.compareFiles)
		hash = s.history.Sum64()
		s.report(hash)
	})
	return hash
}

// simStreams is a run with three streams: one keeps all its messages, one is limited by size, and one by age.
// Each broker has a reader of each stream.
type simStreams struct {
	s       *simulation
	streams []*simStream
	readers []*simReader
	// The files are compared only once a second.
	nextComparison time.Duration
	difference     string
}

// simStream is the model of a stream.
type simStream struct {
	id     entry.QueueID
	names  []string        // the names of the committed messages, by offset
	stored map[string]bool // the same as a set
	first  uint64          // retention has removed the earlier offsets on some broker
}

// simReader reads a stream through one process.
type simReader struct {
	p      *simProcess
	stream *simStream
	next   uint64
}

// begin starts the brokers and declares the streams. Then the publishes, reads and faults begin.
func (r *simStreams) begin() {
	s := r.s
	s.model.instead, s.applied = r.committed, r.applied
	for _, b := range s.brokers {
		b.upgraded = true
		s.after(s.between(0, 300*time.Millisecond), b.start)
	}
	s.until(time.Minute, "all brokers serve", func() string {
		for _, b := range s.brokers {
			if p := b.process; p == nil || !p.ready {
				return b.name + " is not ready"
			}
		}
		return s.settled()
	})
	go func() {
		for i, arguments := range []amqp.Table{{}, {"x-max-length-bytes": int64(60_000)}, {"x-max-age": "2s"}} {
			arguments["x-queue-type"], arguments["x-stream-max-segment-size-bytes"] = "stream", int64(40_000)
			wanted := topology.Queue{Vhost: "/", Name: fmt.Sprint("s", i), Durable: true, Type: "stream", Arguments: arguments}
			if q, _, err := s.brokers[0].process.broker.metadata.Declarer.DeclareQueue(context.Background(), wanted); err == nil {
				r.streams = append(r.streams, &simStream{id: q.ID, stored: make(map[string]bool)})
			}
		}
	}()
	s.until(time.Minute, "the streams are declared", func() string { return map[bool]string{true: "one is missing"}[len(r.streams) < 3] })
	s.after(0, r.act)
	s.after(time.Second, s.trouble)
}

// streamBody returns the body of the message with a name. The name decides its size.
func (s *simulation) streamBody(name string) string {
	return name + strings.Repeat(" ", int(hashOf([]byte(name))%uint64(s.plan.size)))
}

// committed adds a committed message to the model.
func (r *simStreams) committed(op *queue.Op, payload []byte) {
	if op.Kind != queue.Enqueue {
		return
	}
	content, _ := entry.ParseContent(payload[op.Offset : op.Offset+op.Size])
	name := string(content.RoutingKey)
	for i := range op.Queues() {
		stream := r.streams[slices.IndexFunc(r.streams, func(s *simStream) bool { return s.id == op.QueueAt(i) })]
		if stream.stored[name] {
			r.s.fatalf("stream %x gets %s twice", stream.id, name)
		}
		stream.names, stream.stored[name] = append(stream.names, name), true
	}
}

// applied notes what retention has removed.
func (r *simStreams) applied(state *queue.Machine) {
	for i, stream := range r.streams {
		info, _ := state.Streams().Info(stream.id, "")
		if stream.first = max(stream.first, info.First); i == 0 && stream.first > 0 {
			r.s.fatalf("the stream without limits begins at offset %d", stream.first)
		}
	}
}

// act publishes through a random broker until the faults end, and gives a new process its readers.
func (r *simStreams) act() {
	s := r.s
	if s.calm {
		return
	}
	s.after(s.between(0, 40*time.Millisecond)+min(s.idle(), time.Second), r.act)
	p := s.brokers[s.random.IntN(len(s.brokers))].process
	if p == nil || !p.ready || p.stopping || p.paused {
		return
	}
	if !slices.ContainsFunc(r.readers, func(reader *simReader) bool { return reader.p == p }) {
		for _, stream := range r.streams {
			r.read(p, stream, uint64(s.random.IntN(len(stream.names)+3)))
		}
	}
	for range 1 + s.random.IntN(2) {
		r.publish(p)
	}
	p.rouse()
}

func (r *simStreams) publish(p *simProcess) {
	s, from := r.s, r.s.random.IntN(3)
	s.counts.published++
	name, to := fmt.Sprint("m", s.counts.published), r.streams[from:from+1+s.random.IntN(3-from)]
	var ids []entry.QueueID
	for _, stream := range to {
		ids = append(ids, stream.id)
	}
	body := s.streamBody(name)
	ops := append(queueargs.AppendPublish(raftgroup.TakeOps(), ids, nil, []byte(name), []byte{0, 0}, len(body)), body...)
	p.broker.gateways.Get(1).Submit(&gateway.Submission{Ops: ops, Quorum: replicate.QuorumMajority, Done: func(o raftgroup.Outcome) {
		if o.Err != nil {
			return
		}
		s.counts.confirmed++
		if slices.ContainsFunc(to, func(stream *simStream) bool { return !stream.stored[name] }) {
			s.fatalf("%s is confirmed, but a stream lacks it", name)
		}
	}})
}

// read starts a reader, which ends with its process.
func (r *simStreams) read(p *simProcess, stream *simStream, offset uint64) {
	s, reader, name := r.s, &simReader{p, stream, offset}, fmt.Sprint("reader ", len(r.readers))
	r.readers = append(r.readers, reader)
	// Each reader has its own pause, so that it never reads or reports at the same virtual time as another goroutine.
	pause, ctx := s.between(time.Millisecond, 100*time.Millisecond), p.broker.life.Context()
	source := p.broker.bodies.StreamReader(1, stream.id, offset, 0)
	go func() {
		_ = base.Sleep(ctx, pause) // Readers that began together would send their first requests in the scheduler's order.
		for ctx.Err() == nil {
			// A longer wait would retry after a fixed time, together with the other readers of a broken link.
			waiting, cancel := context.WithTimeout(ctx, 100*time.Millisecond-pause/100)
			err := source.Await(waiting)
			cancel()
			if err != nil || base.Sleep(ctx, pause) != nil {
				continue
			}
			run, err := source.Read(ctx, nil)
			_ = base.Sleep(ctx, pause)
			s.posted.post(name, func() {
				if s.over || p.dead {
					return
				}
				if err != nil && p.of != s.brokers[0] {
					s.fatalf("%s on %s fails although its disk flips no bits: %v", name, p.of.name, err)
				}
				r.check(reader, run)
				s.tell("%s on %s is at offset %d", name, p.of.name, reader.next)
			})
		}
	}()
}

// check compares the chunks that a reader has got with the model.
func (r *simStreams) check(reader *simReader, run []byte) {
	s, stream := r.s, reader.stream
	var decoder convert.Decoder
	for len(run) > 0 {
		c, rest, err := chunks.Cut(run)
		if err != nil {
			s.fatalf("%s serves a damaged chunk: %v", reader.p.of.name, err)
		}
		if c.Next() <= reader.next || c.First() > max(reader.next, stream.first) || c.Next() > uint64(len(stream.names)) {
			s.fatalf("%s serves the offsets %d…%d, want %d of the retained %d…%d", reader.p.of.name, c.First(), c.Next(), reader.next, stream.first, len(stream.names))
		}
		entries := c.Entries()
		for _, name := range stream.names[c.First():c.Next()] {
			var e chunks.Entry
			e, entries, _ = chunks.CutEntry(entries)
			if m := decoder.Decode(e.Messages(nil)[0], -1); string(m.RoutingKey) != name || string(m.Body) != s.streamBody(name) {
				s.fatalf("%s serves %s in the chunk at offset %d, want %s", reader.p.of.name, m.RoutingKey, c.First(), name)
			}
			s.counts.delivered++
		}
		reader.next, run = c.Next(), rest
	}
}

// readAll reads each stream from its beginning through each broker, which also finds the flipped bits. The
// older readers must reach the end too.
func (r *simStreams) readAll() {
	for _, b := range r.s.brokers {
		for _, stream := range r.streams {
			r.read(b.process, stream, 0)
		}
	}
	r.s.until(5*time.Minute, "all readers are at the end", func() string {
		for _, reader := range r.readers {
			if end := uint64(len(reader.stream.names)); !reader.p.dead && max(reader.next, reader.stream.first) < end {
				return fmt.Sprintf("a reader on %s is at offset %d of %d", reader.p.of.name, reader.next, end)
			}
		}
		return ""
	})
}

// compareFiles describes how the replicas differ, or returns "" if they are equal byte for byte.
func (r *simStreams) compareFiles() (why string) {
	if r.s.now < r.nextComparison {
		return r.difference
	}
	r.s.withFiles(func() error {
		var want []string
		for _, b := range r.s.brokers {
			var got []string
			for _, path := range b.streamFiles(1) {
				content, err := files.ReadFile(b.files, path)
				if err != nil {
					return err
				}
				got = append(got, fmt.Sprintf("%s %d %x", path[len(simData):], len(content), hashOf(content)))
			}
			if hasReplica := b.process.groups[1] != nil; hasReplica && want == nil {
				want = got
			} else if hasReplica && !slices.Equal(got, want) {
				why = fmt.Sprintf("%s has the files %q, and another copy has %q", b.name, got, want)
			}
		}
		if len(want) == 0 {
			why = "there are no files"
		}
		return nil
	})
	r.nextComparison, r.difference = r.s.now+time.Second, why
	return why
}
