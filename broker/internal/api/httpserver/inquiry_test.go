package httpserver

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// brokersOf returns the server of b1 and the fake sources of three brokers. Each broker has one
// connection, and these connections have the same name.
func brokersOf() (b1 *Server, fakes []*fakeSource) {
	servers := make(map[string]*Server)
	for i := range 3 {
		f := newFake()
		f.node.Name = fmt.Sprint("b", i+1)
		f.connectionList = []apitypes.Connection{{Name: peer, Node: f.node.Name, User: "guest", Vhost: "/"}}
		f.totals.Publish, f.totals.Connections, f.totals.Consumers = 10, 1, 2
		f.exchangeList = []apitypes.Exchange{{Vhost: "/", Name: "x", Type: "fanout", MessageStats: apitypes.ExchangeStats{PublishIn: 5}}}
		fakes = append(fakes, f)
		servers[f.node.Name] = newServer(f)
	}
	fakes[0].others = map[string]*Server{"b2": servers["b2"], "b3": servers["b3"]}
	return servers["b1"], fakes
}

func TestResponsesListTheUnresponsiveBroker(t *testing.T) {
	s, fakes := brokersOf()
	overview := func() apitypes.Overview { return get[apitypes.Overview](t, s, "/api/overview") }
	if o := overview(); o.MessageStats.Publish.Total != 30 || o.ObjectTotals.Connections != 3 || o.ObjectTotals.Consumers != 6 || len(o.Brokers) != 3 {
		t.Errorf("overview: %+v, want 30 publishes, 3 connections, 6 consumers and 3 brokers", o)
	}
	exchange := func() uint64 { return get[apitypes.Exchange](t, s, "/api/exchanges/%2f/x").MessageStats.PublishIn }
	if in := exchange(); in != 15 {
		t.Errorf("the exchange has received %d messages, want 15", in)
	}

	answering := fakes[0].others["b2"]
	fakes[0].others["b2"], fakes[0].asked = nil, nil
	for range 5 {
		if o, in := overview(), exchange(); o.MessageStats.Publish.Total != 30 || in != 15 || o.ObjectTotals.Connections != 2 || len(o.Brokers) != 2 {
			t.Errorf("while b2 does not answer: %d publishes, %d into the exchange, totals %+v; want 30, 15, and 2 connections on 2 brokers", o.MessageStats.Publish.Total, in, o.ObjectTotals)
		}
	}
	if missing := serve(s, request("GET", "/api/overview")).Header().Get(missingHeader); missing != "b2" {
		t.Errorf("the overview lists %q as missing, want b2", missing)
	}
	w := serve(s, request("GET", "/api/connections"))
	if missing := w.Header().Get(missingHeader); missing != "b2" || len(decoded[[]any](t, w)) != 2 {
		t.Errorf("the response lists %q as missing, want b2 missing and 2 connections listed", missing)
	}
	if n := len(slices.DeleteFunc(slices.Clone(fakes[0].asked), func(b string) bool { return b != "b2" })); n != 1 {
		t.Errorf("the silent broker was asked %d times, want once, so that later requests don't wait", n)
	}
	if w := serve(s, request("GET", "/api/connections/none")); w.Code != http.StatusServiceUnavailable || !strings.Contains(body(w), "b2") {
		t.Errorf("GET of a connection that may be on the silent broker: status %d, want 503 naming b2", w.Code)
	}
	if w := serve(s, request("DELETE", "/api/connections/username/guest")); w.Code != http.StatusServiceUnavailable || !strings.Contains(body(w), "b2") || len(fakes[2].closed) != 1 {
		t.Errorf("closing connections while b2 does not answer: status %d, and b3 closed %v; want 503 naming b2, and one connection closed on b3", w.Code, fakes[2].closed)
	}
	fakes[0].others["b2"] = answering
	if w := serve(s, request("DELETE", "/api/connections/username/guest")); w.Code != http.StatusNoContent {
		t.Errorf("closing connections after b2 answers again: got %d %s, want 204", w.Code, body(w))
	}
}

func TestCloseConnectionAffectsOnlyOneBroker(t *testing.T) {
	s, fakes := brokersOf()
	fakes[0].connectionList = nil
	for name := range fakes[0].others { // Pretend that one of the other brokers timed out a moment ago.
		s.peers.others.silent = map[string]time.Time{name: time.Now()}
	}
	if w := serve(s, request("DELETE", "/api/connections/"+url.PathEscape(peer))); w.Code != http.StatusNoContent || len(fakes[1].closed)+len(fakes[2].closed) != 1 {
		t.Errorf("DELETE = %d %s, b2 closed %v, b3 closed %v; want 204 and exactly one connection closed", w.Code, body(w), fakes[1].closed, fakes[2].closed)
	}
}

// For a user without the tag "monitoring", the overview sums the consumer counts of the queues.
// These counts already cover the whole cluster, so other brokers' counts must not be added.
func TestConsumersAreCountedOnce(t *testing.T) {
	s, fakes := brokersOf()
	for _, f := range fakes {
		f.addUser("app", "management", "/")
	}
	want := 0
	for _, q := range fakes[0].queueList {
		if q.Vhost == "/" {
			want += q.Consumers
		}
	}
	r := request("GET", "/api/overview")
	r.SetBasicAuth("app", "secret")
	if o := decoded[apitypes.Overview](t, serve(s, r)); want == 0 || o.ObjectTotals.Consumers != want {
		t.Errorf("the overview counts %d consumers, want %d", o.ObjectTotals.Consumers, want)
	}
}

func TestAnswerRecoversFromPanic(t *testing.T) {
	s := newServer(newFake())
	s.summaryAPI.source = nil
	if got := s.Answer(t.Context(), marshal(question{Method: "GET", Path: "overview", User: "guest"})); got != nil {
		t.Errorf("the answer after a panic is %q, want nil", got)
	}
}

func TestAnswersAboutClientsNameTheUnreachableBroker(t *testing.T) {
	s, fakes := brokersOf()
	delete(fakes[0].others, "b3")
	for path, want := range map[string]string{"connections": "b3", "connections/none": "b3", "channels/none": "b3", "connections?own=true": ""} {
		header := serve(s, request("GET", "/api/"+path)).Header()
		if got := header.Get(unreachableHeader); got != want || header.Get(missingHeader) != "" {
			t.Errorf("%s: got the headers %v, want %q as unreachable, and no broker as missing", path, header, want)
		}
	}
}
