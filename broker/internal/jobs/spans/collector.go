// Package spans turns the steps of a trace into OpenTelemetry spans, and sends them over OTLP/HTTP.
//
// It uses only OTLP's message types. OpenTelemetry's exporter and its package for the export request both link gRPC.
// The "slim" module doesn't, but it registers the same protobuf names as the usual one. A program that embeds a broker
// and exports its own spans would panic at its start.
package spans

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// retryTime is how long a collector may be away without a loss. The first try after it is the last one.
	retryTime = 20 * time.Second
	// maxRequestBytes bounds the spans of one request before compression. Collectors refuse more than 20 MiB.
	maxRequestBytes = 4 << 20
	maxRedirects    = 10
)

var retryPauses = base.Backoff{Min: 250 * time.Millisecond, Max: 4 * time.Second}

// Config holds a Collector's settings. The variables OTEL_* can add to them.
type Config struct {
	Endpoint  string // a result of URL
	Logger    *slog.Logger
	OnDropped func(n uint64)
}

// Collector is safe for concurrent use. It connects only to send.
type Collector struct {
	Config
	header   http.Header
	compress bool
	client   http.Client
	resource *resourcepb.Resource
	// Each kind of warning has its own limit, so that a collector's hints can't hide a loss.
	losses, hints rate.Sometimes
}

// NewCollector logs and ignores a variable that it can't use.
func NewCollector(c Config) *Collector {
	env := environment{c.Logger}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: env.tls(), ForceAttemptHTTP2: true,
		TLSHandshakeTimeout: 10 * time.Second, IdleConnTimeout: 90 * time.Second,
	}
	return &Collector{
		Config:   c,
		header:   env.header(),
		compress: env.wantsGzip(),
		client:   http.Client{Transport: transport, Timeout: env.timeout(), CheckRedirect: checkRedirect},
		resource: &resourcepb.Resource{Attributes: attributes(env.resource())},
		losses:   rate.Sometimes{Interval: time.Minute},
		hints:    rate.Sometimes{Interval: time.Minute},
	}
}

// checkRedirect follows only 307 and 308. The other redirects lead to a GET without the spans, and a login page would
// answer that with 200.
func checkRedirect(next *http.Request, earlier []*http.Request) error {
	if next.Method != http.MethodPost || len(earlier) >= maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// Disconnect closes the connections that no Send uses. A later Send connects again.
func (c *Collector) Disconnect() { c.client.CloseIdleConnections() }

// Send returns once the collector has taken each span, or the span is counted as dropped. It returns an error only if
// ctx ends first. The remaining spans are then not counted, because the next leader sends them.
func (c *Collector) Send(ctx context.Context, spans []*tracepb.Span) error {
	for len(spans) > 0 {
		n := fitting(spans)
		result, err := c.deliver(ctx, spans[:n])
		if err != nil {
			return err
		}
		c.report(result, n)
		spans = spans[n:]
	}
	return nil
}

// fitting returns how many spans go into the next request: at least one.
func fitting(spans []*tracepb.Span) int {
	size := 0
	for i, span := range spans {
		size += proto.Size(span)
		if size > maxRequestBytes {
			return max(i, 1)
		}
	}
	return len(spans)
}

// deliver repeats one request, and returns the last answer. It returns an error only if ctx ends first.
func (c *Collector) deliver(ctx context.Context, spans []*tracepb.Span) (answer, error) {
	body, err := c.encode(spans)
	if err != nil {
		return refusal(err.Error()), nil
	}
	begun := time.Now()
	var pause time.Duration
	for {
		isLast := time.Since(begun) >= retryTime
		result := c.post(ctx, body)
		if !result.isTemporary {
			return result, ctx.Err() // A shutdown may have cut the answer short.
		}
		// The last try has its pause too, so that the next request obeys Retry-After.
		pause = retryPauses.After(pause)
		jittered := pause/2 + rand.N(pause/2)
		if err := base.Sleep(ctx, max(jittered, result.retryAfter)); err != nil || isLast {
			return result, err
		}
	}
}

// encode returns an ExportTraceServiceRequest. OTLP gives TracesData the same fields.
func (c *Collector) encode(spans []*tracepb.Span) ([]byte, error) {
	scope := &tracepb.ScopeSpans{Scope: &commonpb.InstrumentationScope{Name: "mirrormq"}, Spans: spans}
	all := &tracepb.ResourceSpans{Resource: c.resource, ScopeSpans: []*tracepb.ScopeSpans{scope}}
	body, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: []*tracepb.ResourceSpans{all}})
	if err != nil || !c.compress {
		return body, err
	}
	var compressed bytes.Buffer
	writer := gzip.NewWriter(&compressed)
	_, err = writer.Write(body)
	err = errors.Join(err, writer.Close())
	return compressed.Bytes(), err
}

func (c *Collector) post(ctx context.Context, body []byte) answer {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Endpoint, bytes.NewReader(body))
	if err != nil {
		return refusal(err.Error())
	}
	request.Header = c.header.Clone()
	request.Header.Set("Content-Type", protobufType)
	if c.compress {
		request.Header.Set("Content-Encoding", "gzip")
	}
	response, err := c.client.Do(request)
	if err != nil {
		return answer{rejected: allSpans, message: err.Error(), isTemporary: true}
	}
	defer response.Body.Close()
	return readAnswer(response)
}

func (c *Collector) report(result answer, sent int) {
	message := valid(result.message[:min(len(result.message), maxLoggedBytes)])
	dropped := min(result.rejected, int64(sent))
	switch {
	case dropped > 0:
		c.OnDropped(uint64(dropped))
		c.losses.Do(func() {
			c.Logger.Warn("the OpenTelemetry collector has not taken spans", "spans", dropped, "err", message)
		})
	case message != "":
		c.hints.Do(func() {
			c.Logger.Warn("the OpenTelemetry collector has taken all spans, but warns", "warning", message)
		})
	}
}

// attributes leaves out the empty values.
func attributes(texts map[string]string) (list []*commonpb.KeyValue) {
	for key, text := range base.InKeyOrder(texts) {
		if text != "" {
			list = append(list, &commonpb.KeyValue{Key: valid(key), Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: valid(text)}}})
		}
	}
	return list
}

// valid keeps one client's bytes from failing a whole batch.
func valid(text string) string { return strings.ToValidUTF8(text, "\ufffd") }
