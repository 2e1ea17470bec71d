package httpserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// fakeSource is a Source with a real topology, and plain slices for all else.
// Most tests set its fields before sending requests.
// Tests that change the fields while the server runs must hold the mutex.
type fakeSource struct {
	standbySource // The simulation tests these routes.

	sync.Mutex
	healthy, ready error
	notServing     error
	node           apitypes.Node
	totals         figures.Totals
	log            apitypes.Log
	groups         []apitypes.ClusterGroup
	cluster        apitypes.Cluster
	transferred    []string
	changed        []string // the requested changes, with their arguments
	changeError    error
	transferError  error
	Messages       // nil, because no test of this package reaches its methods
	Offsets        // likewise
	localTopology
	fakeLinks
	fakeBackups
	fakeOthers
	life           *lifecycle.State
	queueList      []apitypes.Queue
	consumers      []apitypes.Consumer
	holders        []apitypes.Holder // the channels with unacked messages of queue "a/b c"
	exchangeList   []apitypes.Exchange
	bindingList    []apitypes.Binding
	connectionList []apitypes.Connection
	channelList    []apitypes.Channel
	vhostCounters  map[string]figures.Counters
	clientCases    apitypes.ClientCases
	closed         map[string]string // connection name to reason
}

func (f *fakeSource) Healthy() error                  { return f.healthy }
func (f *fakeSource) Ready() error                    { return f.ready }
func (f *fakeSource) Serving() error                  { return f.notServing }
func (f *fakeSource) Node() apitypes.Node             { return f.node }
func (f *fakeSource) Log() apitypes.Log               { return f.log }
func (f *fakeSource) Groups() []apitypes.ClusterGroup { return slices.Clone(f.groups) }
func (f *fakeSource) Cluster() apitypes.Cluster {
	c := f.cluster
	c.Brokers, c.Promotions = slices.Clone(c.Brokers), slices.Clone(c.Promotions)
	return c
}

func (f *fakeSource) CheckInTouch(context.Context) error { return nil }

func (f *fakeSource) Transfer(_ context.Context, group uint32, to string) error {
	f.transferred = append(f.transferred, fmt.Sprint(group, " ", to))
	return f.transferError
}

func (f *fakeSource) change(what ...any) error {
	f.changed = append(f.changed, strings.TrimSpace(fmt.Sprintln(what...)))
	return f.changeError
}

func (f *fakeSource) Recover(_ context.Context, r apitypes.RecoverRequest) (*apitypes.Recovery, error) {
	return &apitypes.Recovery{GivenUp: r.Brokers}, f.change("recover", r.Force)
}

func (f *fakeSource) Replace(_ context.Context, b string) error { return f.change("replace", b) }
func (f *fakeSource) Drain(_ context.Context, b string) error   { return f.change("drain", b) }
func (f *fakeSource) Undrain(_ context.Context, b string) error { return f.change("undrain", b) }
func (f *fakeSource) Remove(_ context.Context, b string) error  { return f.change("remove", b) }
func (f *fakeSource) Resize(_ context.Context, replicas, groups int) error {
	return f.change("resize", replicas, groups)
}
func (f *fakeSource) Place(_ context.Context, group uint32, brokers []string) error {
	return f.change("place", group, brokers)
}
func (f *fakeSource) RelocateQueue(_ context.Context, vhost, queue string, group uint32) error {
	return f.change("move", vhost, queue, group)
}
func (f *fakeSource) SpreadQueues(context.Context) error { return f.change("spread") }
func (f *fakeSource) OpenCluster(_ context.Context, o apitypes.Opening) error {
	return f.change("open", o)
}
func (f *fakeSource) ClusterWithShares() apitypes.Cluster { return f.Cluster() }

func (f *fakeSource) AsClient(context.Context, inprocess.Login, func(*inprocess.Client) error) error {
	return errors.New("no AMQP here")
}

func (f *fakeSource) Exchanges() []apitypes.Exchange { return slices.Clone(f.exchangeList) }
func (f *fakeSource) Bindings() []apitypes.Binding   { return slices.Clone(f.bindingList) }
func (f *fakeSource) BindingsTo(vhost, destination string, toExchange bool) []apitypes.Binding {
	return filter(f.Bindings(), func(b *apitypes.Binding) bool {
		return b.Vhost == vhost && b.Destination == destination && b.ToExchange() == toExchange
	})
}
func (f *fakeSource) Channels() []apitypes.Channel   { return slices.Clone(f.channelList) }
func (f *fakeSource) Consumers() []apitypes.Consumer { return slices.Clone(f.consumers) }

func (f *fakeSource) BrokenDownChannels() []apitypes.Channel { return f.Channels() }
func (f *fakeSource) AddHeadTimestamps([]apitypes.Queue)     {}

func (f *fakeSource) Totals([]apitypes.Queue) figures.Totals {
	f.Lock()
	defer f.Unlock()
	return f.totals
}

func (f *fakeSource) VhostCounters() map[string]figures.Counters { return f.vhostCounters }
func (f *fakeSource) ClientCases(time.Time) apitypes.ClientCases { return f.clientCases }

func (*fakeSource) StreamReaders(apitypes.QueueName) []apitypes.StreamReader            { return nil }
func (*fakeSource) AddLagAges([]apitypes.StreamReader)                                  {}
func (*fakeSource) StreamPublishers() []apitypes.StreamPublisher                        { return nil }
func (*fakeSource) StreamReplica(apitypes.QueueName) (_ apitypes.StreamReplica, _ bool) { return }
func (*fakeSource) Protocols() map[string]figures.Protocol                              { return nil }

func (f *fakeSource) LedQueues() []apitypes.Queue {
	return filter(f.Queues(), func(q *apitypes.Queue) bool { return q.Node == f.node.Name })
}

func (f *fakeSource) Queues() []apitypes.Queue {
	f.Lock()
	defer f.Unlock()
	return append([]apitypes.Queue(nil), f.queueList...)
}

func (f *fakeSource) ChangedQueues() []apitypes.QueueName { return slices.Clone(f.QueueNames()) }

func (f *fakeSource) Connections() []apitypes.Connection { return slices.Clone(f.connectionList) }

func (f *fakeSource) Queue(vhost, name string) (apitypes.Queue, []apitypes.Consumer, error) {
	for _, q := range f.Queues() {
		if q.Vhost == vhost && q.Name == name {
			return q, f.consumers, nil
		}
	}
	return apitypes.Queue{}, nil, apitypes.ErrNotFound
}

func (f *fakeSource) Holders(_, queue string) []apitypes.Holder {
	return filter(slices.Clone(f.holders), func(h *apitypes.Holder) bool { return queue == "a/b c" })
}

func (f *fakeSource) CloseConnection(name, reason string) error {
	f.Lock()
	defer f.Unlock()
	for _, c := range f.connectionList {
		if c.Name == name {
			f.closed[name] = reason
			return nil
		}
	}
	return apitypes.ErrNotFound
}

// guestOnly admits the user "guest" only from a loopback address, and other users from any address.
type guestOnly struct{ source Topology }

func (g guestOnly) Authenticate(_ context.Context, given login.Credentials) (*login.Identity, error) {
	if want := map[bool]string{true: "guest", false: "secret"}[given.User == "guest"]; given.Password != want {
		return nil, errors.New("wrong user or password")
	}
	return login.Internal(g.source.View, given.User), g.Checker().Admit(given.User, given.Remote)
}

func (guestOnly) Checker() *login.Checker { return new(login.Checker) }

func (guestOnly) Opened() error { return nil }

const peer = "127.0.0.1:54084 -> 127.0.0.1:5672"

func newFake() *fakeSource {
	started := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := &fakeSource{
		node: apitypes.Node{
			Name: "b1", Started: started, MemoryUsed: 10, MemoryLimit: 100, DiskFree: 5, DiskFreeLimit: 50, DiskAlarm: true,
			DataDirectory: "data",
			Listeners:     []apitypes.Listener{apitypes.NewListener("b1", "amqp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5672})},
		},
		totals: figures.Totals{
			Counters: figures.Counters{Publish: 7, Confirm: 6, Deliver: 3, Get: 2, Ack: 4},
			Queues:   2, Exchanges: 3, Bindings: 1, Connections: 1, Channels: 1, Consumers: 1, MessagesReady: 5, MessagesUnacked: 2,
		},
		log: apitypes.Log{DiskBytes: 1000, LiveBytes: 600, Segments: 2, Compactions: 1},
		groups: []apitypes.ClusterGroup{
			{Group: apitypes.Group{ID: 1, Role: "follower", Leader: "b2", Term: 4, Commit: 7, Applied: 7, Last: 7}, Kind: "queues", Preferred: "b2", LastTerm: 4, Lag: 3},
			{
				Group: apitypes.Group{ID: 0, Role: "leader", Leader: "b1", Term: 3, Commit: 10, Applied: 9, Last: 11}, Kind: "topology", Preferred: "b1", LastTerm: 3,
				Mirrors: []apitypes.Mirror{{Name: "b3", Behind: true, Lag: 11}, {Name: "b2", Match: 10, Lag: 1, Heard: true}},
			},
		},
		cluster: apitypes.Cluster{
			Name: "b1", AckQuorum: "majority",
			Brokers: []apitypes.Broker{
				{Name: "b2", Address: "127.0.0.1:6223", Running: true, Since: started},
				{Name: "b1", Address: "127.0.0.1:6222", Running: true, Since: started},
				{Name: "b3", Address: "127.0.0.1:6224", Since: started.Add(time.Minute)},
			},
			Promotions: []apitypes.Promotion{
				{
					Group: 1, When: started.Add(time.Minute), From: "b3", To: "b2", Term: 4, Reason: "gone", Leaderless: 12.5,
					Positions: []apitypes.Position{{Broker: "b2", Term: 3, Index: 7, Promise: true}, {Broker: "b1", Term: 3, Index: 6}},
				},
				{Group: 0, When: started, To: "b1", Term: 1, Reason: "started", Clean: true},
			},
			PromotionsTotal: 2, PromotionsUnclean: 1,
		},
		queueList: []apitypes.Queue{
			{Vhost: "/", Name: "q2", State: "running", Node: "b1", Type: "quorum", Durable: true, Members: []string{"b1"}},
			{
				Vhost: "/", Name: "a/b c", State: "running", Node: "b1", Type: "classic", Durable: true, Ready: 5, Unacked: 2,
				Consumers: 1, Arguments: map[string]any{"x-max-length": int32(10)}, Counters: figures.Counters{Publish: 7},
			},
		},
		consumers: []apitypes.Consumer{{
			Queue: apitypes.QueueName{Vhost: "/", Name: "a/b c"}, Tag: "c1", AckRequired: true, Active: true, Status: "up", Prefetch: 5,
			Channel: apitypes.ChannelDetails{Name: peer + " (1)", Number: 1, ConnectionName: peer, Node: "b1", User: "guest"},
		}},
		exchangeList: []apitypes.Exchange{
			{Vhost: "/", Name: "", Type: "direct", Durable: true},
			{Vhost: "/", Name: "amq.topic", Type: "topic", Durable: true},
			{Vhost: "other", Name: "amq.topic", Type: "topic", Durable: true},
		},
		bindingList: []apitypes.Binding{{Vhost: "/", Source: "amq.topic", Destination: "q2", DestinationType: "queue", RoutingKey: "a.b", Arguments: map[string]any{"x": 1}}},
		connectionList: []apitypes.Connection{{
			Name: peer, Vhost: "/", User: "guest", State: "running", PeerHost: "127.0.0.1", PeerPort: 54084, Host: "127.0.0.1", Port: 5672,
			Node: "b1", Type: "network", Protocol: "AMQP 0-9-1", ConnectedAt: started.UnixMilli(), Timeout: 10,
			ClientProperties: map[string]any{"connection_name": "me", "capabilities": map[string]any{"basic.nack": true}},
		}},
		channelList: []apitypes.Channel{{Name: peer + " (1)", Number: 1, Node: "b1", Connection: apitypes.ConnectionDetails{Name: peer}, Vhost: "/", User: "guest", State: "running", Confirm: true}},
		closed:      map[string]string{},
	}
	f.life = lifecycle.New(context.Background())
	f.state = topology.New()
	f.must(topology.AppendPutVhost(nil, topology.Vhost{Name: "other"}))
	f.must(topology.AppendKeepSessionKey(nil, "key"))
	f.addUser("admin", "management")
	return f
}

func newServer(f *fakeSource) *Server {
	return New(Config{
		Source: f, ClusterAdmin: f, Messages: f, DryRuns: f, Offsets: f,
		Authenticator: guestOnly{f}, Jobs: f.jobs, Metrics: metrics.NewRegistry(), Version: "1.2.3",
		Logger: slog.New(slog.DiscardHandler),
	})
}

// request builds a request from the user "guest" at a loopback address.
func request(method, target string) *http.Request {
	r := httptest.NewRequest(method, target, nil)
	r.RemoteAddr, r.Host = "127.0.0.1:40000", "localhost:15672"
	r.SetBasicAuth("guest", "guest")
	return r
}

func serve(s *Server, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

func expectStatus(t *testing.T, what string, w *httptest.ResponseRecorder, want int) {
	t.Helper()
	if w.Code != want {
		t.Errorf("%s: got status %d and body %s, want %d", what, w.Code, w.Body, want)
	}
}

// get fetches a path as the user "guest" and decodes the JSON answer.
func get[T any](t *testing.T, s *Server, path string) T {
	t.Helper()
	t.Logf("GET %s", path)
	return decoded[T](t, serve(s, request("GET", path)))
}

// decoded checks that the response is a 200 with JSON, and decodes it.
func decoded[T any](t *testing.T, w *httptest.ResponseRecorder) T {
	t.Helper()
	if w.Code != http.StatusOK {
		t.Fatalf("the response is %d %s, want 200", w.Code, w.Body)
	}
	if got := w.Header().Get("Content-Type"); got != "application/json" {
		t.Fatalf("content type %q, want application/json", got)
	}
	var v T
	if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
		t.Fatalf("invalid JSON: %v in %s", err, w.Body)
	}
	return v
}

func body(w *httptest.ResponseRecorder) string {
	b, _ := io.ReadAll(w.Body)
	return strings.TrimSpace(string(b))
}
