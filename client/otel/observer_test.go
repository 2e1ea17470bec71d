package otel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/client/otel"
)

func TestTraceContextPropagatesThroughTheBroker(t *testing.T) {
	ctx := t.Context()
	spans, reader := tracetest.NewSpanRecorder(), metric.NewManualReader()
	observer := otel.NewObserver(otel.Config{
		TracerProvider: trace.NewTracerProvider(trace.WithSpanProcessor(spans)),
		MeterProvider:  metric.NewMeterProvider(metric.WithReader(reader)),
		Propagator:     propagation.TraceContext{},
	})
	c, err := client.Dial(ctx, mirrormqtest.Start(t).URL(), client.Config{Observer: observer})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Declare(ctx, client.Queue{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	p, err := c.NewProducer(ctx, client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	own := client.Headers{"own": "1"}
	if err := p.Publish(ctx, client.Message{RoutingKey: "q", Headers: own}); err != nil {
		t.Fatal(err)
	}
	if len(own) != 1 {
		t.Errorf("the caller's headers were changed: %v", own)
	}
	if confirmation, err := p.PublishAsync(ctx, client.Message{Exchange: "amq.topic", RoutingKey: "x"}); err != nil {
		t.Fatal(err)
	} else if err := confirmation.Wait(ctx); err == nil {
		t.Error("an unroutable message got no error")
	}
	consuming, cancel := context.WithCancel(ctx)
	defer cancel()
	err = c.Consume(consuming, "q", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		if d.Headers["own"] != "1" {
			t.Errorf("the headers are %v, want own=1 among them", d.Headers)
		}
		cancel()
		return client.Reject(errors.New("no"))
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(ctx); err != nil {
		t.Fatal(err)
	}

	byName := map[string]trace.ReadOnlySpan{}
	for _, span := range spans.Ended() {
		byName[span.Name()] = span
	}
	sent, lost, handled := byName["publish q"], byName["publish amq.topic:x"], byName["process q"]
	if len(byName) != 3 || sent == nil || lost == nil || handled == nil {
		t.Fatalf("the spans are %v, want two publish spans and one process span", byName)
	}
	if handled.Parent().SpanID() != sent.SpanContext().SpanID() || handled.SpanContext().TraceID() != sent.SpanContext().TraceID() {
		t.Error("the handler's span is not a child of the publisher's")
	}
	if !has(lost.Attributes(), "error.type", "unroutable") || !has(sent.Attributes(), "messaging.system", "rabbitmq") ||
		!has(handled.Attributes(), "messaging.destination.name", "q") || !has(handled.Attributes(), "error.type", "_OTHER") {
		t.Errorf("a span lacks an expected attribute:\nsent %v\nlost %v\nhandled %v", sent.Attributes(), lost.Attributes(), handled.Attributes())
	}

	var data metricdata.ResourceMetrics
	if err := reader.Collect(ctx, &data); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, scope := range data.ScopeMetrics {
		for _, m := range scope.Metrics {
			names = append(names, m.Name)
		}
	}
	const want = "messaging.client.sent.messages messaging.client.consumed.messages messaging.client.operation.duration messaging.process.duration"
	if got := strings.Join(names, " "); got != want {
		t.Errorf("the metrics are %s, want %s", got, want)
	}
}

// Each client that sends requests has its own reply queue. If metrics included the queue's name, the
// number of series would grow with the number of clients.
func TestReplyQueuesMakeOneSeries(t *testing.T) {
	ctx, reader := t.Context(), metric.NewManualReader()
	observer := otel.NewObserver(otel.Config{MeterProvider: metric.NewMeterProvider(metric.WithReader(reader))})
	for i := range 300 {
		named := fmt.Sprintf("answers of client %d", i)
		for _, queue := range []string{fmt.Sprintf("amq.gen-%d", i), fmt.Sprintf("amq.rabbitmq.reply-to.%d", i), named} {
			request := client.Delivery{Message: client.Message{RoutingKey: "work", ReplyTo: queue}, Queue: "work"}
			handling, done := observer.Process(ctx, &request)
			observer.Publish(handling, &client.Message{RoutingKey: queue})(nil)
			done(nil)
			answer := client.Delivery{Message: client.Message{RoutingKey: queue}, Queue: queue}
			_, done = observer.Process(ctx, &answer)
			done(nil)
		}
	}
	if got := seriesOf(t, reader, "messaging.client.sent.messages"); !slices.Equal(got, []string{"{generated}"}) {
		t.Errorf("the series of sent messages are %q, want {generated}", got)
	}
	if got := seriesOf(t, reader, "messaging.client.consumed.messages"); !slices.Equal(got, []string{"work", "{generated}"}) {
		t.Errorf("the series of consumed messages are %q, want work and {generated}", got)
	}
}

func TestRoutingKeysAddNoMetricSeries(t *testing.T) {
	reader := metric.NewManualReader()
	observer := otel.NewObserver(otel.Config{MeterProvider: metric.NewMeterProvider(metric.WithReader(reader))})
	for i := range 100 {
		m := client.Message{Exchange: "orders", RoutingKey: fmt.Sprintf("order.%d", i)}
		observer.Publish(t.Context(), &m)(nil)
		_, done := observer.Process(t.Context(), &client.Delivery{Message: m, Queue: "shipping"})
		done(nil)
	}
	observer.Publish(t.Context(), &client.Message{RoutingKey: "shipping"})(nil)
	observer.Publish(t.Context(), &client.Message{})(nil)
	if got := seriesOf(t, reader, "messaging.client.sent.messages"); !slices.Equal(got, []string{"amq.default", "orders", "shipping"}) {
		t.Errorf("the series of sent messages are %q, want amq.default, orders and shipping", got)
	}
	if got := seriesOf(t, reader, "messaging.client.consumed.messages"); !slices.Equal(got, []string{"shipping"}) {
		t.Errorf("the series of consumed messages are %q, want shipping", got)
	}
}

// seriesOf returns the destination of each series that a counter has, sorted.
func seriesOf(t *testing.T, reader metric.Reader, name string) (destinations []string) {
	t.Helper()
	var data metricdata.ResourceMetrics
	if err := reader.Collect(t.Context(), &data); err != nil {
		t.Fatal(err)
	}
	for _, m := range data.ScopeMetrics[0].Metrics {
		if sum, ok := m.Data.(metricdata.Sum[int64]); ok && m.Name == name {
			for _, point := range sum.DataPoints {
				destination, ok := point.Attributes.Value("messaging.destination.name")
				if !ok {
					destination, _ = point.Attributes.Value("messaging.destination.template")
				}
				destinations = append(destinations, destination.AsString())
			}
		}
	}
	slices.Sort(destinations)
	return destinations
}

func TestDestinationsAreNamedAsTheConventionsSay(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	observer := otel.NewObserver(otel.Config{TracerProvider: trace.NewTracerProvider(trace.WithSpanProcessor(spans))})
	for _, c := range []struct{ exchange, key, queue, name, span string }{
		{"logs", "warning", "", "logs:warning", "publish logs:warning"},
		{"logs", "", "", "logs", "publish logs"},
		{"", "orders", "", "orders", "publish orders"},
		{"", "", "", "amq.default", "publish amq.default"},
		{"logs", "warning", "all", "logs:warning:all", "process logs:warning:all"},
		{"logs", "", "all", "logs:all", "process logs:all"},
		{"", "orders", "orders", "orders", "process orders"},
		{"logs", "all", "all", "logs:all", "process logs:all"},
		{"logs", "", "amq.gen-x", "logs:amq.gen-x", "process logs:{generated}"},
	} {
		m := client.Message{Exchange: c.exchange, RoutingKey: c.key}
		if c.queue == "" {
			observer.Publish(t.Context(), &m)(nil)
		} else {
			_, done := observer.Process(t.Context(), &client.Delivery{Message: m, Queue: c.queue})
			done(nil)
		}
		ended := spans.Ended()
		last := ended[len(ended)-1]
		if last.Name() != c.span || !has(last.Attributes(), "messaging.destination.name", c.name) {
			t.Errorf("case %+v: got span %s with attributes %v, want the span and destination name of the case", c, last.Name(), last.Attributes())
		}
	}
}

func has(list []attribute.KeyValue, key, value string) bool {
	for _, a := range list {
		if string(a.Key) == key {
			return a.Value.AsString() == value
		}
	}
	return false
}
