package amqp10

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// logText collects a broker's log.
type logText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logText) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *logText) use(c *broker.Config) { c.Logger = slog.New(slog.NewTextHandler(l, nil)) }

func (l *logText) expect(t *testing.T, text string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !strings.Contains(l.text.String(), text) {
		t.Errorf("the log lacks %q:\n%s", text, l.text.String())
	}
}

// attachSource attaches a link with the given encoded source, and returns the source of the answer.
func (s *rawSession) attachSource(source []byte) (handle uint32, answer wire.Fields) {
	s.t.Helper()
	s.write(s.frame(wire.Attach).Text("link").Uint(s.handles).Bool(true).Ubyte(unsettled).Null(1).Encoded(source).EndFrame())
	s.handles++
	s.expect(wire.Attach)[5].Composite(&answer)
	return s.handles - 1, answer
}

// filtered attaches a link with filters, which map keys to encoded values. It returns the filters of the answer.
func (s *rawSession) filtered(address string, filters map[string][]byte) (handle uint32, applied wire.Value) {
	s.t.Helper()
	encoded, start := wire.BeginCompound(nil)
	for key, value := range filters {
		encoded = append(wire.AppendSymbol(encoded, key), value...)
	}
	encoded = wire.EndMap(encoded, start, len(filters))
	handle, answer := s.attachSource(wire.NewComposite(nil, wire.Source).Text(address).Null(6).Encoded(encoded).End())
	return handle, answer[7]
}

// RabbitMQ's JavaScript client sends its filters so.
func TestStreamFiltersWithoutADescriptorApply(t *testing.T) {
	b, old, _ := start(t)
	old.Declare("s", stream)
	for _, value := range []string{"red", "blue", ""} {
		p := amqp091.Publishing{Body: []byte("is " + value)}
		if value != "" {
			p.Headers = amqp091.Table{"x-stream-filter-value": value}
		}
		old.PublishConfirmed("s", p)
	}
	values, first := wire.BeginCompound(nil)
	filters := map[string][]byte{
		"rabbitmq:stream-offset-spec":      wire.AppendString(nil, "first"),
		"rabbitmq:stream-filter":           wire.EndList(wire.AppendString(values, "blue"), first, 1),
		"rabbitmq:stream-match-unfiltered": wire.AppendBool(nil, true),
	}
	s := dialRaw(t, b).begin(0, wide)
	l, applied := s.filtered("/queues/s", filters)
	for key := range filters {
		if applied.Lookup(key).Kind == wire.Null {
			t.Fatalf("the answer lacks the filter %s", key)
		}
	}
	s.credit(l, 0, 2, 0)
	s.expectMessage("is blue")
	s.expectMessage("is ")
}

func TestOnlyAStreamTakesAFilterThatSelectsMessages(t *testing.T) {
	_, old, c := start(t)
	old.PublishConfirmed("q", bt.Texts("one")...)
	for _, filter := range []azure.LinkFilter{azure.NewSelectorFilter("a = 1"), azure.NewLinkFilter("sql", 0x120, "a = 1")} {
		for _, address := range []string{"/queues/q", "/topic/t", ""} {
			_, err := c.NewReceiver(c.context(), address, &azure.ReceiverOptions{DynamicAddress: address == "", Filters: []azure.LinkFilter{filter}})
			testsupport.ExpectText(t, "the refusal of "+address, fmt.Sprint(err), "only a stream")
		}
	}
	harmless := []azure.LinkFilter{azure.NewSelectorFilter(""), azure.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "next")}
	r := c.receiver("/queues/q", azure.ReceiverOptions{Filters: harmless})
	if offset := r.LinkSourceFilterValue("rabbitmq:stream-offset-spec"); offset != nil {
		t.Errorf("a queue's answer has the offset %v, want none", offset)
	}
	c.expectBodies(r, "one")
}
