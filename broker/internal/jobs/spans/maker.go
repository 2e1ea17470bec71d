package spans

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// maxHops bounds each of a Maker's two generations of hops.
const maxHops = 50_000

// Maker gives each step a span, which begins at the message's previous step in the same queue. If it doesn't know that
// step, the span has no length. Not safe for concurrent use.
type Maker struct {
	stream  string
	waiting []step
	// settled is the latest time among the steps before the last Take. Earlier steps of other brokers have come since.
	settled       time.Time
	recent, older map[hop]time.Time
}

type step struct {
	traces.Step
	position uint64
	parent   parent
}

// hop is a message in a queue. Its number is 0 until its first step there, and then tells it from a retry's copy.
type hop struct {
	fingerprint uint64
	queue       string
	number      uint64
}

// NewMaker derives the spans' ids from a stream's name and their positions. So a span that is sent again keeps its id.
func NewMaker(stream string) *Maker { return &Maker{stream: stream} }

// Add ignores a step whose message has no sampled traceparent.
func (m *Maker) Add(position uint64, s traces.Step) {
	if parent, ok := sampledParent(s.Parent); ok {
		m.waiting = append(m.waiting, step{s, position, parent})
	}
}

// Take returns the spans of all steps from before its last call, and of some later ones.
func (m *Maker) Take() (spans []*tracepb.Span) {
	base.SortStable(m.waiting, func(a, b step) int { return a.Time.Compare(b.Time) })
	for len(m.waiting) > 0 && !m.waiting[0].Time.After(m.settled) {
		spans = append(spans, m.spanOf(&m.waiting[0]))
		m.waiting = m.waiting[1:]
	}
	if len(m.waiting) > 0 {
		m.settled = m.waiting[len(m.waiting)-1].Time
	}
	return spans
}

// advance returns the time of the previous step, and remembers this one.
func (m *Maker) advance(s *step) time.Time {
	if s.Reason == traces.Duplicate { // The original still waits.
		return s.Time
	}
	here := hop{s.Fingerprint, s.Queue, s.Number}
	began := m.take(here)
	if began.IsZero() {
		began = m.take(hop{s.Fingerprint, s.Queue, 0})
	}
	if len(m.recent) >= maxHops {
		m.recent, m.older = nil, m.recent
	}
	if s.Kind == traces.Delivered || s.Kind == traces.Requeued || s.Kind == traces.Rejected {
		base.Put(&m.recent, here, s.Time)
	}
	for _, queue := range s.Queues {
		base.Put(&m.recent, hop{s.Fingerprint, queue, 0}, s.Time)
	}
	return cmp.Or(began, s.Time)
}

func (m *Maker) take(s hop) time.Time {
	since := cmp.Or(m.recent[s], m.older[s])
	delete(m.recent, s)
	delete(m.older, s)
	return since
}

var operations = map[traces.Kind]string{
	traces.Published: "route", traces.Unroutable: "route", traces.Refused: "refuse", traces.Delivered: "wait",
	traces.Acked: "ack", traces.Requeued: "requeue", traces.Rejected: "reject", traces.Withheld: "withhold",
	traces.DeadLettered: "dead-letter", traces.Discarded: "discard", traces.WasMoved: "move",
}

func (m *Maker) spanOf(s *step) *tracepb.Span {
	operation, destination := cmp.Or(operations[s.Kind], string(s.Kind)), cmp.Or(s.Queue, s.Exchange, "amq.default")
	described := map[string]string{
		"messaging.system": "rabbitmq", "messaging.operation.name": operation, "messaging.destination.name": destination,
		"messaging.message.id": s.MessageID, "messaging.message.conversation_id": s.CorrelationID,
		"messaging.rabbitmq.destination.routing_key": s.RoutingKey, "messaging.client.id": s.Client,
		"mirrormq.vhost": s.Vhost, "mirrormq.broker": s.Broker, "mirrormq.reason": string(s.Reason),
		"mirrormq.queues": strings.Join(s.Queues, ", "),
	}
	traceID, parentID, id := s.parent.traceID, s.parent.spanID, sha256.Sum256(fmt.Append(nil, m.stream, s.position))
	end := uint64(s.Time.UnixNano())
	span := &tracepb.Span{
		TraceId: traceID[:], ParentSpanId: parentID[:], SpanId: id[:len(parentID)], Kind: tracepb.Span_SPAN_KIND_INTERNAL,
		Name: operation, StartTimeUnixNano: min(uint64(m.advance(s).UnixNano()), end), EndTimeUnixNano: end,
	}
	if !strings.HasPrefix(destination, "amq.gen") && !strings.HasPrefix(destination, "mqtt-") { // Spans must have few names.
		span.Name += " " + valid(destination)
	}
	switch {
	case s.Kind == traces.Acked || s.Kind == traces.Requeued || s.Kind == traces.Rejected:
		described["messaging.operation.type"] = "settle"
	case s.hasFailed():
		described["error.type"] = string(s.Reason)
		span.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR}
	}
	size := &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: int64(s.Size)}}
	span.Attributes = append(attributes(described), &commonpb.KeyValue{Key: "messaging.message.body.size", Value: size})
	return span
}

func (s *step) hasFailed() bool {
	isLost := s.Reason == traces.Dropped || s.Reason == traces.Returned || (s.Kind == traces.Discarded && s.Reason != traces.Duplicate)
	return isLost || s.Kind == traces.Refused || s.Kind == traces.DeadLettered
}
