// Package spans turns the steps of a trace into OpenTelemetry spans, and sends them over OTLP/HTTP.
package spans

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/internal/base"
)

// sendTime bounds one batch, with the library's retries.
const sendTime = 20 * time.Second

// Config holds a Collector's settings. The variables OTEL_* can add to them, but can't name another collector.
type Config struct {
	Endpoint  string
	Logger    *slog.Logger
	OnDropped func(n uint64)
}

// Collector is safe for concurrent use. It connects only to send.
type Collector struct {
	Config
	client   otlptrace.Client
	resource *resourcepb.Resource
	warnings rate.Sometimes
}

// CheckEndpoint accepts "" too. Its error leaves the URL out, which may hold a secret.
func CheckEndpoint(endpoint string) error {
	u, err := url.Parse(endpoint)
	switch {
	case endpoint == "":
	case err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "":
		return errors.New("the collector: want the URL of its OTLP/HTTP port, such as http://localhost:4318")
	case u.User != nil || u.RawQuery != "":
		return errors.New("the collector's URL takes no login and no query: put credentials into OTEL_EXPORTER_OTLP_HEADERS")
	}
	return nil
}

// NewCollector requires an endpoint that CheckEndpoint accepts.
func NewCollector(c Config) *Collector {
	const path = "/v1/traces"
	endpoint := strings.TrimSuffix(strings.TrimSuffix(c.Endpoint, "/"), path) + path
	described := map[string]string{"service.name": "mirrormq"}
	for _, a := range resource.Environment().Attributes() {
		described[string(a.Key)] = a.Value.AsString()
	}
	return &Collector{
		Config: c, client: otlptracehttp.NewClient(otlptracehttp.WithEndpointURL(endpoint)),
		resource: &resourcepb.Resource{Attributes: attributes(described)}, warnings: rate.Sometimes{Interval: time.Minute},
	}
}

// Send waits for the collector. After a failure, it counts the spans as dropped.
func (c *Collector) Send(ctx context.Context, spans []*tracepb.Span) {
	if len(spans) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sendTime)
	defer cancel()
	scope := &tracepb.ScopeSpans{Scope: &commonpb.InstrumentationScope{Name: "mirrormq"}, Spans: spans}
	if err := c.client.UploadTraces(ctx, []*tracepb.ResourceSpans{{Resource: c.resource, ScopeSpans: []*tracepb.ScopeSpans{scope}}}); err != nil {
		c.OnDropped(uint64(len(spans)))
		c.warnings.Do(func() {
			c.Logger.Warn("the OpenTelemetry collector has not taken spans", "spans", len(spans), "err", err)
		})
	}
}

// attributes leaves out the empty values.
func attributes(texts map[string]string) (list []*commonpb.KeyValue) {
	for key, text := range base.InKeyOrder(texts) {
		if text != "" {
			list = append(list, &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: valid(text)}}})
		}
	}
	return list
}

// valid keeps one client's bytes from failing a whole batch.
func valid(text string) string { return strings.ToValidUTF8(text, "\ufffd") }
