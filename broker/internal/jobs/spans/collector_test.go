package spans

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// fixture is a Collector with its log and its count of dropped spans.
type fixture struct {
	*Collector
	log     strings.Builder
	dropped uint64
	// These fields are filled only with a fake collector.
	begun    time.Time
	requests []request
}

type request struct {
	*http.Request
	at   time.Duration
	body []byte
}

// reply plays the collector, or the network before it.
type reply func(*http.Request) (*http.Response, error)

func (f reply) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func newFixture(endpoint string) *fixture {
	f := &fixture{begun: time.Now()}
	f.Collector = NewCollector(Config{
		Endpoint: endpoint, Logger: slog.New(slog.NewTextHandler(&f.log, nil)), OnDropped: func(n uint64) { f.dropped += n },
	})
	return f
}

// withFake gives the replies in turn, and repeats the last one.
func withFake(replies ...reply) *fixture {
	f := newFixture("http://collector.test")
	f.client.Transport = reply(func(r *http.Request) (*http.Response, error) {
		body, _ := io.ReadAll(r.Body) // It is in memory.
		f.requests = append(f.requests, request{r, time.Since(f.begun), body})
		return replies[min(len(f.requests), len(replies))-1](r)
	})
	return f
}

func (f *fixture) send(t *testing.T, count int) {
	t.Helper()
	testsupport.Must(t, f.Send(t.Context(), slices.Repeat([]*tracepb.Span{{Name: "wait q"}}, count)))
}

func (f *fixture) expect(t *testing.T, requests int, dropped uint64) {
	t.Helper()
	if len(f.requests) != requests || f.dropped != dropped {
		t.Fatalf("got %d requests and %d dropped spans, want %d and %d; the log: %s", len(f.requests), f.dropped, requests, dropped, &f.log)
	}
}

func decode(t *testing.T, body []byte) *tracepb.ResourceSpans {
	t.Helper()
	var data tracepb.TracesData
	testsupport.Must(t, proto.Unmarshal(body, &data))
	return data.ResourceSpans[0]
}

// respond takes the headers as names and values in turn.
func respond(status int, body string, headers ...string) reply {
	return func(*http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		for pair := range slices.Chunk(headers, 2) {
			w.Header().Set(pair[0], pair[1])
		}
		w.WriteHeader(status)
		w.Body.WriteString(body)
		return w.Result(), nil
	}
}

func binary(status int, body string) reply {
	return respond(status, body, "Content-Type", protobufType)
}

func fail(err error) reply { return func(*http.Request) (*http.Response, error) { return nil, err } }

func hang(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

var accept = binary(200, "")

func TestACollectorThatReturnsWithin20SecondsGetsAllSpans(t *testing.T) {
	for name, away := range map[string]reply{
		"refused": fail(&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}), "reset": fail(syscall.ECONNRESET),
		"closed": fail(io.EOF), "unknown host": fail(&net.DNSError{IsNotFound: true}), "silent": hang,
		"429": respond(429, ""), "502": respond(502, ""), "503": respond(503, ""), "504": respond(504, ""),
		"no pause asked": respond(503, "", "Retry-After", "0"),
	} {
		for _, outage := range []time.Duration{time.Millisecond, 6 * time.Second, 20 * time.Second} {
			t.Run(name+" for "+outage.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					back, arrived := time.Now().Add(outage), 0
					f := withFake(func(r *http.Request) (*http.Response, error) {
						if time.Now().Before(back) {
							return away(r)
						}
						arrived++
						return accept(r)
					})
					f.send(t, 100)
					last := decode(t, f.requests[len(f.requests)-1].body).ScopeSpans[0].Spans
					if arrived != 1 || len(last) != 100 || f.dropped != 0 || len(f.requests) > 15 {
						t.Errorf("%d of %d requests arrived with %d spans, and %d spans are dropped; want 1 of a few, 100 and 0",
							arrived, len(f.requests), len(last), f.dropped)
					}
				})
			})
		}
	}
}

func TestSpansAreDroppedIfTheCollectorStaysAway(t *testing.T) {
	for _, away := range []reply{fail(syscall.ECONNREFUSED), hang, respond(503, "")} {
		synctest.Test(t, func(t *testing.T) {
			f := withFake(away)
			f.send(t, 100)
			if took := time.Since(f.begun); f.dropped != 100 || took < 20*time.Second || took > 35*time.Second {
				t.Errorf("%d spans are dropped after %v, want 100 after 20 to 35 s", f.dropped, took)
			}
			testsupport.ExpectText(t, "the log", f.log.String(), "has not taken spans")
		})
	}
}

func TestRetryAfterIsObeyed(t *testing.T) {
	const hasPassed, in40Seconds = "Fri, 31 Dec 1999 23:00:00 GMT", "Sat, 01 Jan 2000 00:00:40 GMT" // by synctest's clock
	for name, c := range map[string]struct {
		headers []string
		want    time.Duration // 0 means the first pause of the backoff
	}{
		"seconds":             {[]string{"Retry-After", "7"}, 7 * time.Second},
		"beyond 20 s":         {[]string{"Retry-After", "90"}, 90 * time.Second},
		"beyond the limit":    {[]string{"Retry-After", "99999999999999999999"}, 5 * time.Minute},
		"a date":              {[]string{"Retry-After", in40Seconds}, 40 * time.Second},
		"a date, slow clock":  {[]string{"Retry-After", "Fri, 31 Dec 1999 23:00:09 GMT", "Date", hasPassed}, 9 * time.Second},
		"a date in the past":  {[]string{"Retry-After", hasPassed}, 0},
		"a date far from now": {[]string{"Retry-After", "Fri, 31 Dec 9999 23:59:59 GMT"}, 5 * time.Minute},
		"negative":            {[]string{"Retry-After", "-3"}, 0},
		"nonsense":            {[]string{"Retry-After", "soon"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := withFake(respond(429, "", c.headers...), accept)
				f.send(t, 100)
				f.expect(t, 2, 0)
				least, most := cmp.Or(c.want, retryPauses.Min/2), cmp.Or(c.want, retryPauses.Min)
				if at := f.requests[1].at; at < least || at > most {
					t.Errorf("the retry came after %v, want %v to %v", at, least, most)
				}
			})
		})
	}
}

func TestRetryAfterAlsoHoldsBackTheNextSpans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := respond(503, "", "Retry-After", "30")
		f := withFake(busy, busy, accept)
		f.send(t, 100)
		f.send(t, 5)
		f.expect(t, 3, 100)
		if at := f.requests[2].at; at != time.Minute {
			t.Errorf("the next spans came after %v, want a minute", at)
		}
	})
}

func TestAFinalAnswerIsCountedAndNotRetried(t *testing.T) {
	json := func(status int, body string) reply {
		return respond(status, body, "Content-Type", "application/json; charset=utf-8")
	}
	streaming := func(body io.Reader) reply {
		return func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: 200, Body: io.NopCloser(body)}, nil
		}
	}
	for name, c := range map[string]struct {
		reply   reply
		dropped uint64
		logged  string
	}{
		"success":                {accept, 0, ""},
		"another 2xx":            {respond(202, "OK"), 0, ""},
		"empty partial success":  {binary(200, "\x0a\x00"), 0, ""},
		"only a hint":            {binary(200, "\x0a\x06\x12\x04hint"), 0, "warning=hint"},
		"some rejected":          {binary(200, "\x0a\x07\x08\x03\x12\x03old"), 3, "spans=3 err=old"},
		"no reason":              {binary(200, "\x0a\x02\x08\x03"), 3, "spans=3"},
		"more than were sent":    {binary(200, "\x0a\x03\x08\xe8\x07"), 100, "spans=100"},
		"a negative number":      {binary(200, "\x0a\x0b\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"), 0, ""},
		"unknown fields":         {binary(200, "\x10\x09\x0a\x05\x1a\x01x\x08\x03"), 3, "spans=3"},
		"a type with parameters": {respond(200, "\x0a\x02\x08\x03", "Content-Type", protobufType+"; proto=x"), 3, "spans=3"},
		"JSON, success":          {json(200, `{"partialSuccess":{}}`), 0, ""},
		"JSON, a hint":           {json(200, `{"partialSuccess":{"errorMessage":"hint"}}`), 0, "warning=hint"},
		"JSON, a string":         {json(200, `{"partialSuccess":{"rejectedSpans":"3","errorMessage":"old"}}`), 3, "spans=3 err=old"},
		"JSON, a number":         {json(200, `{"partialSuccess":{"rejectedSpans":3}}`), 3, "spans=3"},
		"malformed":              {binary(200, "\x0a\x07\x08"), 100, "can't be read"},
		"cut short":              {streaming(iotest.ErrReader(io.ErrUnexpectedEOF)), 100, "can't be read"},
		"endless":                {streaming(endless{}), 100, "too large"},
		"400":                    {binary(400, "\x08\x03\x12\x06bad id"), 100, `err="400 Bad Request: bad id"`},
		"401":                    {json(401, `{"message":"no key"}`), 100, "no key"},
		"404":                    {respond(404, strings.Repeat("long ", 10_000)), 100, "404 Not Found: long"},
		"408":                    {respond(408, ""), 100, `err="408 Request Timeout"`},
		"413":                    {respond(413, "", "Retry-After", "1"), 100, "413"},
		"500":                    {respond(500, ""), 100, "500"},
		"301":                    {respond(301, "", "Location", "/login"), 100, "301"},
		"302":                    {respond(302, "", "Location", "/login"), 100, "302"},
		"303":                    {respond(303, "", "Location", "/login"), 100, "303"},
	} {
		t.Run(name, func(t *testing.T) {
			f := withFake(c.reply, accept)
			f.send(t, 100)
			f.expect(t, 1, c.dropped)
			if log := f.log.String(); !strings.Contains(log, c.logged) || (log == "") != (c.logged == "") || len(log) > 2*maxLoggedBytes {
				t.Errorf("the log is %q, want a short one with %q", log, c.logged)
			}
		})
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestHintsDoNotHideALoss(t *testing.T) {
	hint := binary(200, "\x0a\x06\x12\x04hint")
	f := withFake(hint, hint, respond(400, ""))
	for range 4 {
		f.send(t, 1)
	}
	if log := f.log.String(); strings.Count(log, "warning=hint") != 1 || strings.Count(log, "has not taken") != 1 {
		t.Errorf("the log is %q, want one hint and one loss", log)
	}
}

func TestARedirectThatKeepsTheSpansIsFollowed(t *testing.T) {
	f := withFake(respond(307, "", "Location", "/a"), respond(308, "", "Location", "/b"), accept)
	f.send(t, 100)
	f.expect(t, 3, 0)
	if last := f.requests[2]; last.URL.Path != "/b" || len(decode(t, last.body).ScopeSpans[0].Spans) != 100 {
		t.Errorf("the last request went to %s with %d bytes, want /b with all spans", last.URL, len(last.body))
	}

	f = withFake(respond(307, "", "Location", "/circle"))
	f.send(t, 100)
	f.expect(t, maxRedirects, 100)
}

func TestAShutdownEndsSendAtOnceAndDropsNothing(t *testing.T) {
	for _, away := range []reply{hang, fail(syscall.ECONNREFUSED), respond(429, "", "Retry-After", "60")} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(3*time.Second, cancel)
			f := withFake(away)
			err := f.Send(ctx, []*tracepb.Span{{}})
			if took := time.Since(f.begun); !errors.Is(err, context.Canceled) || took != 3*time.Second || f.dropped != 0 {
				t.Errorf("Send returned %v after %v with %d dropped spans, want the cancellation after 3 s with none", err, took, f.dropped)
			}
		})
	}
}

func TestLargeSpansAreSpreadOverRequests(t *testing.T) {
	large, huge := &tracepb.Span{Name: strings.Repeat("x", maxRequestBytes/3)}, &tracepb.Span{Name: strings.Repeat("x", maxRequestBytes)}
	f := withFake(accept, respond(400, ""), accept)
	testsupport.Must(t, f.Send(t.Context(), []*tracepb.Span{large, large, large, huge, {}}))
	f.expect(t, 4, 1)
	for i, want := range []int{2, 1, 1, 1} {
		if got := len(decode(t, f.requests[i].body).ScopeSpans[0].Spans); got != want {
			t.Errorf("request %d has %d spans, want %d", i, got, want)
		}
	}
}

func FuzzAnAnswerNeverDropsMoreThanWasSent(f *testing.F) {
	f.Add("\x0a\x07\x08\x03\x12\x03old", false)
	f.Add(`{"partialSuccess":{"rejectedSpans":"300"}}`, true)
	f.Fuzz(func(t *testing.T, body string, isJSON bool) {
		mediaType := protobufType
		if isJSON {
			mediaType = jsonType
		}
		fake := withFake(respond(200, body, "Content-Type", mediaType))
		fake.send(t, 10)
		if len(fake.requests) != 1 || fake.dropped > 10 {
			t.Errorf("got %d requests and %d dropped spans, want 1 and at most 10", len(fake.requests), fake.dropped)
		}
	})
}
