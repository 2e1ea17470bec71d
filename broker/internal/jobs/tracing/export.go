package tracing

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/spans"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// The topology's leader turns a trace's steps into OpenTelemetry spans, and sends them to a collector. It reads the
// steps from the stream, so no message waits for the collector, and it can pair the steps of different brokers. Like
// any reader of a stream, it has the stream remember how far it has got. The next leader continues after that offset.

const (
	exportReader = "otlp"      // the name under which the stream stores that offset
	exportTime   = time.Second // the pause between two rounds, unless the export is behind
	// exportSteps bounds the steps that one round reads. While the collector is unreachable, all later steps stay on
	// disk.
	exportSteps = 2000
	// streamTime bounds a round's reading, and the storing of its offset.
	streamTime = time.Minute
)

// beginExports starts a goroutine for each trace that asks for spans and has no export running.
func (s *Service) beginExports(all []definition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range all {
		if !d.Spans || s.Collector == nil || s.mu.exports[d.Stream] {
			continue
		}
		isStarted := s.Spawn(func() {
			s.export(d)
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.mu.exports, d.Stream)
		})
		base.Put(&s.mu.exports, d.Stream, isStarted) // isStarted is false only if the broker is stopping.
	}
}

// export sends a trace's spans, until the trace is deleted or this broker no longer leads.
func (s *Service) export(d definition) {
	defer s.Collector.Disconnect() // It closes only idle connections, so the exports of other traces go on.
	e := exporter{Service: s, maker: spans.NewMaker(d.Stream)}
	isBehind := false
	for {
		if !isBehind && base.Sleep(s.Context, exportTime) != nil {
			return
		}
		stream := s.Metadata.Queue(d.Vhost, d.Stream)
		if stream == nil || s.Metadata.LeadingTerm() == 0 {
			return
		}
		var err error
		if isBehind, err = e.round(stream); err != nil {
			s.Logger.Debug("can't read a trace for its spans yet", "trace", d.Name, "err", err)
		}
	}
}

// exporter feeds the steps of one trace to a maker, which pairs them into spans.
type exporter struct {
	*Service
	maker *spans.Maker
	next  uint64 // the position of the next step to read
}

// round reads up to exportSteps, and sends the finished spans. isBehind says that the stream has further steps.
//
// The maker may keep a step until the next round before it returns the step's span. If the stored offset covered such a
// step and the leader changed, the span would never be sent. So a round stores only the offset that the previous round
// has reached.
func (e *exporter) round(stream *topology.Queue) (isBehind bool, err error) {
	ctx, cancel := context.WithTimeout(e.Context, streamTime)
	defer cancel()
	group := e.Metadata.Gateways.Get(stream.Group)
	info, err := group.Stream(ctx, stream.ID, exportReader)
	if err != nil {
		return false, err
	}
	var resumeAt uint64 // the position after the stored offset, at which a new leader would continue
	if info.HasOffset {
		resumeAt = info.Offset + 1
	}
	e.next = max(e.next, resumeAt)
	if e.next < info.First { // The stream has removed steps before they were exported.
		e.Collector.OnDropped(info.First - e.next)
		e.next = info.First
	}
	roundStart := e.next
	scan := e.scannerOf(ctx, stream)
	err = scan(roundStart, min(info.Next, roundStart+exportSteps), nil, func(position uint64, encoded []byte, _ uint64) error {
		var r record
		if r.parse(position, encoded) == nil && !r.isMark() {
			r.Vhost, r.Body = stream.Vhost, nil // A record doesn't store its vhost, and a span has no body.
			e.maker.Add(position, r.Step)
		}
		e.next = position + 1
		return nil
	})
	// Send the finished spans even if the scan has failed midway. Its error is returned below.
	if err := e.Collector.Send(e.Context, e.maker.Take()); err != nil {
		return false, err // The offset stays, so the next leader sends these spans.
	}
	if err == nil && roundStart > resumeAt { // All steps before this round are exported, so store that offset.
		ctx, cancel := context.WithTimeout(e.Context, streamTime) // The collector may have used up the first deadline.
		defer cancel()
		_, err = group.SubmitAndWait(ctx, queue.AppendStoreOffset(raftgroup.TakeOps(), stream.ID, exportReader, roundStart-1))
	}
	return err == nil && e.next < info.Next, err
}
