package tracing

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// This file connects a search to the stream in which a trace keeps its steps.

// visitor takes one encoded record, and the number of steps that its broker has dropped before it.
type visitor func(position uint64, encoded []byte, dropped uint64) error

// scanner visits the records with from <= position < before, in order. Needles are byte strings that each wanted
// record contains. The scanner may skip a record that lacks one of them.
type scanner func(from, before uint64, needles [][]byte, visit visitor) error

// Search returns the stories of the newest messages that match. The payloads are raw bytes, which the caller must
// encode. Search may read the whole stream twice.
func (s *Service) Search(ctx context.Context, vhost, name string, q Query, viewer Viewer) (apitypes.Stories, error) {
	if err := q.check(); err != nil {
		return apitypes.Stories{}, err
	}
	d, err := s.find(vhost, name)
	if err != nil {
		return apitypes.Stories{}, err
	}
	stream := s.Metadata.Queue(vhost, d.Stream)
	if stream == nil {
		return apitypes.Stories{}, errors.New("the trace has recorded nothing, because its stream is not declared yet")
	}
	info, err := s.Metadata.Gateways.Get(stream.Group).Stream(ctx, stream.ID, "")
	if err != nil {
		return apitypes.Stories{}, fmt.Errorf("can't reach the trace's stream: %w", err)
	}
	job := search{Query: q, rights: rights{Viewer: viewer, vhost: vhost}, scan: s.scannerOf(ctx, stream)}
	job.exists = func(queue string) bool { return s.Metadata.Queue(vhost, queue) != nil }
	job.known = s.knownGaps(d)
	// With AnyID, the MessageID in the trace's own filter may be an MQTT client's id. The trace has then recorded only
	// that client's steps. The search needs the id to recognize this case, and to note it in each story.
	if d.AnyID {
		job.selectedID = d.MessageID
	}
	found, err := job.run(info.First, info.Next)
	if err != nil {
		return apitypes.Stories{}, fmt.Errorf("can't finish the search: %w", err)
	}
	found.Running, found.Bytes = d.Running, info.Bytes
	return found, nil
}

// knownGaps returns the gaps that are known without reading the stream: unreachable brokers, and the trace's latest
// pause for lack of disk space.
func (s *Service) knownGaps(d definition) (known []apitypes.TraceGap) {
	if d.Running { // An ended trace has stored which brokers were unreachable at its end.
		d.Absent = s.absent()
	}
	for _, broker := range d.Absent {
		known = append(known, absenceOf(broker))
	}
	if short := d.Shortage; short.Broker != "" {
		text := fmt.Sprintf("Broker %s came close to its disk alarm, so the trace has paused. It may have given up older steps, with the counts of their gaps.", short.Broker)
		known = append(known, apitypes.TraceGap{Broker: short.Broker, Time: short.Ended, Text: text})
	}
	return known
}

// scannerOf returns a scanner for a trace's stream. The stream stores its records in chunks, and each read returns a
// run of consecutive chunks. The scanner looks for the needles first in a whole chunk, and then in each record.
func (s *Service) scannerOf(ctx context.Context, stream *topology.Queue) scanner {
	var run []byte // All reads reuse this buffer.
	return func(from, before uint64, needles [][]byte, visit visitor) (err error) {
		reader := s.Bodies.StreamReader(stream.Group, stream.ID, from, 0)
		var decoder convert.Decoder
		for from < before {
			if err := reader.Await(ctx); err != nil {
				return err
			}
			if run, err = reader.Read(ctx, run); err != nil {
				return err
			}
			if len(run) == 0 { // The steps before reader.End were removed meanwhile.
				from = max(from, reader.End())
			}
			var c chunks.Chunk
			for rest := run; len(rest) > 0 && from < before; from = c.Next() {
				c, rest = chunks.Split(rest)
				if !containsAll(c, needles) {
					continue
				}
				for position, stored := range c.Messages(from) {
					if position >= before || !containsAll(stored, needles) {
						continue
					}
					m := decoder.Decode(stored, -1) // With -1, Decode adds no header for the offset.
					if err := visit(position, m.Body, droppedBefore(m.Properties)); err != nil {
						return err
					}
				}
			}
		}
		return nil
	}
}

func containsAll(b []byte, needles [][]byte) bool {
	for _, needle := range needles {
		if !bytes.Contains(b, needle) {
			return false
		}
	}
	return true
}

// droppedBefore returns how many steps a broker has dropped just before the record with these properties.
func droppedBefore(p amqp.RawProperties) uint64 {
	headers, _ := p.Headers()
	field, found := headers.Lookup(emit.GapHeader)
	if !found {
		return 0
	}
	n, _ := field.Integer()
	return uint64(n)
}
