package management

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestATraceSendsSpansAndWaitsForNoCollector(t *testing.T) {
	t.Parallel()
	const traceID, parentID = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	const parent = "00-" + traceID + "-" + parentID + "-01"
	requests, asked := make(chan []byte), make(chan struct{})
	noteAsked := sync.OnceFunc(func() { close(asked) })
	var hasRestarted atomic.Bool
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if !hasRestarted.Swap(true) {
			panic(http.ErrAbortHandler) // The first connection closes without an answer, which must lose no span.
		}
		body, _ := io.ReadAll(r.Body) // A short body fails the test.
		noteAsked()
		select {
		case requests <- body:
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(collector.Close)
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.OTLPEndpoint = collector.URL })
	client := bt.NewClient(t, b)
	client.Declare("dead", nil)
	client.Declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	bt.Request(t, b, bt.Guest, "PUT", keptTrace, `{"spans":true,"bodies":true}`, 201)
	client.PublishAll("amq.direct", "", tracedOrder("without a parent"))
	client.PublishConfirmed("work", amqp091.Publishing{MessageId: "\xff", Headers: amqp091.Table{"traceparent": parent}, Body: []byte("secret")})

	<-asked // The collector hangs from now on.
	work := client.Subscribe("work")
	bt.Must(t, bt.Next(t, work).Reject(true))
	bt.Must(t, bt.Next(t, work).Reject(false))
	dead := bt.Next(t, client.Subscribe("dead"))
	bt.Must(t, dead.Ack(false))
	if got := dead.Headers["traceparent"]; got != parent {
		t.Errorf("the dead letter has the traceparent %v", got)
	}

	want := []string{"route amq.default", "wait work", "requeue work", "wait work", "reject work", "dead-letter work", "wait dead", "ack dead"}
	var names []string
	for len(names) < len(want) {
		body := <-requests
		var request tracepb.TracesData
		bt.Must(t, proto.Unmarshal(body, &request))
		for _, span := range request.ResourceSpans[0].ScopeSpans[0].Spans {
			names = append(names, span.Name)
			lacksWait := len(names) == 2 && time.Duration(span.EndTimeUnixNano-span.StartTimeUnixNano) < time.Second
			if fmt.Sprintf("%x%x", span.TraceId, span.ParentSpanId) != traceID+parentID || lacksWait || bytes.Contains(body, []byte("secret")) {
				t.Errorf("got %v, want the message's parent, its time in the queue, and no body", span)
			}
		}
	}
	if !slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(want))) {
		t.Errorf("the spans are %q, want %q", names, want)
	}
}
