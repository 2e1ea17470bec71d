package messaging

import (
	"math"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// This file describes the readers and the publishers of streams, for the HTTP API. Here, a reader is a stream's
// consumer, not the connection's goroutine.

// NoPosition is the position of a reader that has not been told where to begin.
const NoPosition = math.MaxUint64

// readerProgress lets any goroutine see how far a stream's consumer has come. It changes once for each batch.
type readerProgress struct {
	id        uint8         // the subscription's id in the stream protocol
	waits     atomic.Bool   // the consumer may not read yet: it has no start, or waits for its turn
	partition atomic.Int32  // the stream's index in its super stream, or -1
	hasRead   atomic.Bool   // false until the first read after a start
	position  atomic.Uint64 // the offset that the consumer wants next, or NoPosition
}

func (p *readerProgress) begin(spec *StreamSpec) {
	p.id = spec.ID
	p.partition.Store(-1)
	p.turn(spec.Start != nil)
}

// turn records whether the consumer may read, or waits for its turn. Its position is unknown until startAt.
func (p *readerProgress) turn(active bool) {
	p.position.Store(NoPosition)
	p.waits.Store(!active)
}

func (p *readerProgress) startAt(offset uint64) {
	p.hasRead.Store(false)
	p.position.Store(offset)
}

func (p *readerProgress) reach(offset uint64) {
	p.position.Store(offset)
	p.hasRead.Store(true)
}

// activity says whether the consumer may get messages, and why, in RabbitMQ's words.
func (s *consumer) activity() (active bool, status string) {
	switch {
	case s.stream != nil && s.stream.progress.waits.Load():
		return false, "waiting"
	case s.stream != nil && s.stream.takesTurns.Load():
		return true, "single_active"
	}
	return true, "up"
}

// LiveReader describes a connected consumer of a stream. The caller adds the figures that need the stream's state,
// such as the lag.
type LiveReader struct {
	apitypes.StreamReader
	Queue    *topology.Queue
	Position uint64 // the offset that it wants next, or NoPosition
	// HasRead is false before the first read. Position is then only the requested start. If that lies before the
	// stream's oldest message, the consumer will begin at the oldest.
	HasRead bool
}

// StreamReaders returns this broker's consumers of the wanted streams. O(all consumers).
func (s *Service) StreamReaders(wanted func(*topology.Queue) bool) (list []LiveReader) {
	if !s.hadStreamReader.Load() {
		return nil
	}
	for _, c := range s.connections.unsorted() {
		for _, consumer := range c.consumers.allConsumers() {
			if consumer.stream != nil && wanted(consumer.queue) {
				list = append(list, consumer.describeReader())
			}
		}
	}
	return list
}

func (s *consumer) describeReader() LiveReader {
	c, progress := s.channel.conn, &s.stream.progress
	var connection apitypes.Connection
	c.peer.Describe(&connection)
	r := LiveReader{Queue: s.queue, HasRead: progress.hasRead.Load(), Position: progress.position.Load()}
	r.StreamReader = apitypes.StreamReader{
		Vhost: s.queue.Vhost, Stream: s.queue.Name, State: apitypes.ReaderActive,
		Protocol: connection.Protocol, ConsumerTag: s.tag, Channel: new(s.channel.details()),
	}
	active, status := s.activity()
	if !active {
		r.State, r.Position = apitypes.ReaderWaiting, NoPosition
	}
	r.Name, _ = s.arguments["x-stream-reader"].(string)
	if s.stream.WholeChunks { // Only the consumers of the stream protocol get whole chunks.
		counts, _, _ := c.counters.figuresOf(s.channel)
		r.Name, _ = s.arguments["name"].(string)
		r.Subscription = &apitypes.StreamSubscription{
			ID: progress.id, Credits: s.stream.credit.Load(), Consumed: counts.Deliver,
			Active: active, Status: status, Properties: s.arguments, Partition: progress.partition.Load(),
		}
	}
	return r
}

// PublisherSink is the Sink of a publisher of the stream protocol.
type PublisherSink interface {
	// DescribePublisher fills in all fields but Connection. It is safe from any goroutine.
	DescribePublisher() apitypes.StreamPublisher
}

// StreamPublishers returns this broker's publishers of the stream protocol.
func (s *Service) StreamPublishers() (list []apitypes.StreamPublisher) {
	for _, c := range s.connections.unsorted() {
		for _, ch := range c.channels.open() {
			if sink, is := ch.sink.(PublisherSink); is {
				p := sink.DescribePublisher()
				p.Connection = ch.details().StreamClient()
				list = append(list, p)
			}
		}
	}
	return list
}
