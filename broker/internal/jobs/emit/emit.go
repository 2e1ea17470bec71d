// Package emit publishes the broker's own messages: events, the firehose and traces.
//
// These messages describe the clients' work, and must never hold it up. So a Publisher takes a message at once, or
// drops it. It counts each dropped message, and the next message to the same destination has the header GapHeader.
//
// A Publisher submits directly to the queues' groups. It has no connection, so it appears in no list, needs no
// permission, and causes no event or trace of a publish. It has a goroutine and a buffer only while messages wait.
package emit

import (
	"cmp"
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// GapHeader has the number of messages that this broker has dropped since its last message to the same destination.
const GapHeader = "x-mirrormq-dropped"

const (
	defaultMaxBytes = 8 << 20
	messageOverhead = 200  // the memory of a waiting message, beside its content
	maxGaps         = 4096 // destinations whose gaps are remembered
)

// Config holds the settings of a Publisher.
type Config struct {
	Runtime  base.Runtime
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	// View runs a function with the topology under a read lock.
	View func(func(*topology.State))
	// AwaitUnheld is metadata.Store.AwaitUnheld.
	AwaitUnheld func(context.Context, entry.QueueID) error
	// Alarm describes a resource alarm, or returns "". During an alarm, only urgent messages are published.
	Alarm func() string
	// MaxBytes bounds the messages that wait or are in flight; default 8 MiB. A larger message passes alone.
	MaxBytes int
	// OnDropped counts dropped messages. It must not block.
	OnDropped func(n uint64)
}

// Destination is an exchange, which may be internal, or a queue, which may be hidden.
type Destination struct {
	Vhost, Exchange string
	// Queue, if set, gets the message without any routing.
	Queue string
}

// Message is a message of the broker. The Publisher keeps its slices.
type Message struct {
	To         Destination
	Key        string             // at most 255 bytes
	Properties amqp.RawProperties // nil for none
	Body       []byte
	// Records is how many messages this one counts for when it is dropped; default 1.
	Records uint64
	// Urgent lets the message pass an alarm.
	Urgent bool

	gap uint64 // see GapHeader
}

func (m *Message) size() int       { return messageOverhead + len(m.Key) + cap(m.Properties) + cap(m.Body) }
func (m *Message) records() uint64 { return max(m.Records, 1) }

// gaps counts the dropped messages that no later message has reported yet.
type gaps map[Destination]uint64

func (g *gaps) add(to Destination, n uint64) {
	if *g == nil || len(*g) >= maxGaps {
		*g = make(gaps) // Only deleted destinations pile up so far.
	}
	(*g)[to] += n
}

func (g gaps) take(to Destination) uint64 {
	n := g[to]
	delete(g, to)
	return n
}

// Publisher publishes messages in order. Its methods are safe from any goroutine.
type Publisher struct {
	config Config
	failed gaps // precede all waiting messages; the running goroutine owns them
	mu     struct {
		sync.Mutex
		waiting []Message
		bytes   int           // of the messages that wait or are in flight
		skipped gaps          // follow all waiting messages
		idle    chan struct{} // closed when the goroutine ends; nil while none runs
	}
}

// New returns a publisher that has nothing to do.
func New(c Config) *Publisher {
	c.MaxBytes = cmp.Or(c.MaxBytes, defaultMaxBytes)
	return &Publisher{config: c}
}

// Publish takes a message, or drops it and returns false. It never waits, and may be called under any lock.
// A message that matches no binding, or whose destination doesn't exist, does not count as dropped.
func (p *Publisher) Publish(m Message) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.hasRoom(m.size()) || !p.start() {
		p.skip(m.To, m.records())
		return false
	}
	m.gap = p.mu.skipped.take(m.To)
	p.mu.waiting = append(p.mu.waiting, m)
	p.mu.bytes += m.size()
	return true
}

// HasRoom reports whether Publish would now take a message of about this size. If not, the caller can save the
// work of building the message, and call Skip.
func (p *Publisher) HasRoom(bytes int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasRoom(messageOverhead + bytes)
}

// Skip counts n messages that the caller has dropped itself.
func (p *Publisher) Skip(to Destination, n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skip(to, n)
}

// Flush waits until no message waits or is in flight, or until ctx ends.
func (p *Publisher) Flush(ctx context.Context) {
	p.mu.Lock()
	idle := p.mu.idle
	p.mu.Unlock()
	if idle == nil {
		return
	}
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// REQUIRES: p.mu is held.
func (p *Publisher) hasRoom(bytes int) bool {
	return p.mu.bytes == 0 || p.mu.bytes+bytes <= p.config.MaxBytes
}

// REQUIRES: p.mu is held.
func (p *Publisher) skip(to Destination, n uint64) {
	p.mu.skipped.add(to, n)
	p.config.OnDropped(n)
}

// start makes sure that the goroutine runs. It returns false if the broker has stopped. REQUIRES: p.mu is held.
func (p *Publisher) start() bool {
	if p.mu.idle == nil && p.config.Runtime.Spawn(p.run) {
		p.mu.idle = make(chan struct{})
	}
	return p.mu.idle != nil
}

func (p *Publisher) run() {
	for batch := p.next(nil); batch != nil; batch = p.next(batch) {
		p.send(batch)
	}
}

// next frees the room of a finished batch, and returns the waiting messages. After nil, the goroutine must end.
func (p *Publisher) next(finished []Message) []Message {
	freed := 0
	for i := range finished {
		freed += finished[i].size()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.bytes -= freed
	batch := p.mu.waiting
	p.mu.waiting = nil
	if batch == nil {
		close(p.mu.idle)
		p.mu.idle = nil
	}
	return batch
}
