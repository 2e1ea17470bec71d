package broker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Earlier versions accepted arguments of any size. Existing objects with large arguments keep
// working, and clients can still redeclare them.
func TestArgumentSizeLimitAppliesOnlyToNewObjects(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	note := strings.Repeat("n", 100_000)
	old := amqp.Table{"note": note}
	exchange, err := topology.AppendDeclareExchange(raftgroup.TakeOps(), &topology.Exchange{Vhost: "/", Name: "old", Kind: "headers", Durable: true, Arguments: old})
	bt.Must(t, err)
	_, err = b.Metadata().Change(t.Context(), exchange)
	bt.Must(t, err)
	_, _, err = b.Metadata().Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: "old", Durable: true, Arguments: old, Type: "classic"})
	bt.Must(t, err)
	binding, err := topology.AppendBind(raftgroup.TakeOps(), &topology.Binding{Vhost: "/", Source: "old", Destination: "old", Arguments: old})
	bt.Must(t, err)
	_, err = b.Metadata().Change(t.Context(), binding)
	bt.Must(t, err)

	declare := map[string]func(c bt.Client, name string) error{
		"exchange": func(c bt.Client, name string) error {
			return c.ExchangeDeclare(name, "headers", true, false, false, false, amqp091.Table{"note": note})
		},
		"queue": func(c bt.Client, name string) error {
			_, err := c.QueueDeclare(name, true, false, false, false, amqp091.Table{"note": note})
			return err
		},
		"binding": func(c bt.Client, name string) error {
			return c.QueueBind("old", "", "old", false, amqp091.Table{"note": note + name[3:]})
		},
	}
	for what, do := range declare {
		if err := do(bt.NewClient(t, b), "old"); err != nil {
			t.Errorf("redeclaring an existing %s: %v", what, err)
		}
		err := do(bt.NewClient(t, b), "new one")
		if !refused(t, err, 406) || !strings.Contains(err.Error(), "at most 8192 are allowed") {
			t.Errorf("new %s: got %v, want 406 for too large arguments", what, err)
		}
	}
}

// stopping is a writer for a backup. Once it holds more than 1 MiB, it calls a function that stops a
// broker.
type stopping struct {
	bytes.Buffer
	interrupt func()
}

func (w *stopping) Write(b []byte) (int, error) {
	if w.Len() > 1<<20 && w.interrupt != nil {
		w.interrupt()
		w.interrupt = nil
	}
	return w.Buffer.Write(b)
}

// A backup fails if it reads from another broker and that broker stops. The error names the stopped
// broker.
func TestBackupFailsWhenSourceBrokerStops(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(c *broker.Config) { c.Groups, c.Copies = 1, 1 })
	leader := c.PreferredLeader(1)
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address(leader)))
	bt.DeclareQueue(t, ch, "q", nil)
	for range 40 {
		bt.PublishConfirmed(t, ch, "q", make([]byte, 200_000))
	}
	asked := c.Brokers[c.Others(leader)[0]]
	source := asked.Source().Backups
	out := &stopping{interrupt: func() { c.Stop(leader) }}
	err := source.Backup(t.Context(), topology.Selection{}, out)
	if err == nil || !strings.Contains(err.Error(), "read from "+leader) {
		t.Errorf("the backup ended with %v, want an error that names the stopped broker", err)
	}
	r := bt.ValueOf[*backupfile.Reader](t)(backupfile.NewReader(&out.Buffer))
	_, err = r.Summarize(func(uint64) {})
	testsupport.ExpectError(t, "reading the partial backup", err, backupfile.ErrBroken)
	soon, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := source.Backup(soon, topology.Selection{}, io.Discard); err == nil {
		t.Error("a backup succeeded while the broker was stopped")
	}
	c.Start(leader)
	if err := source.Backup(t.Context(), topology.Selection{}, io.Discard); err != nil {
		t.Errorf("backup after the broker's restart: %v", err)
	}

	// The broker that is first among the peers has a memory alarm, which must not hide the other's disk alarm.
	peers := c.Others(c.Others(leader)[0])
	c.Brokers[peers[0]].Alarmed("low on memory")
	c.Eventually("the asked broker to learn of the memory alarm", func() bool { return asked.AnyAlarm() != "" })
	if err := source.Backup(t.Context(), topology.Selection{}, io.Discard); err != nil {
		t.Errorf("backup during a memory alarm: %v", err)
	}
	c.Brokers[peers[1]].Alarmed("low on disk")
	c.Eventually("the asked broker to learn of the disk alarm", func() bool { return c.Member(c.Others(leader)[0], peers[1]).Alarm != "" })
	if err := source.Backup(t.Context(), topology.Selection{}, io.Discard); err == nil || !strings.Contains(err.Error(), peers[1]+" is low on disk") {
		t.Errorf("a backup during a disk alarm returned %v, want an error that names the alarm", err)
	}
	for _, name := range peers {
		c.Brokers[name].Alarmed("")
	}
}

// An import is atomic, even if the leader changes.
func TestImportIsAtomicAcrossFailover(t *testing.T) {
	t.Parallel()
	n := bt.Size(3000, 600)
	queues := make([]string, n)
	for i := range queues {
		queues[i] = fmt.Sprintf(`{"name":"q%d","vhost":"new"}`, i)
	}
	text := `{"vhosts":[{"name":"new"}],"queues":[` + strings.Join(queues, ",") + `]}`
	c := startCluster(t, 3)
	leader := c.PreferredLeader(0)
	at := c.Brokers[c.Others(leader)[0]]
	d, err := httpserver.ReadDefinitions([]byte(text))
	bt.Must(t, err)
	imported := make(chan struct{})
	go func() {
		defer close(imported)
		done, err := at.Source().Import(t.Context(), d, "guest")
		t.Logf("the import created %d objects (error: %v)", done.Made, err)
	}()
	<-time.After(20 * time.Millisecond)
	c.cut(leader)
	<-imported
	c.Eventually("the broker to have all or none of the imported objects", func() bool {
		count, vhost := 0, false
		at.Metadata().View(func(s *topology.State) {
			count = len(s.Queues("new"))
			_, vhost = s.Vhost("new")
		})
		if (count > 0 && count < n) || vhost != (count == n) {
			t.Fatalf("%d of %d queues exist, vhost exists: %v; want all or nothing", count, n, vhost)
		}
		return true
	})
	bt.Request(t, at, bt.Guest, "POST", "definitions", text, 204)
	bt.Request(t, at, bt.Guest, "GET", "queues/new/q7", "", 200)
}

// A broker that is partitioned from the cluster can stop, even though the messages that it is moving
// can't be confirmed.
func TestPartitionedBrokerStopsWhileMovingMessages(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address(leader)))
	bt.Must(t, ch.Confirm(false))
	for _, name := range []string{"from", "to"} {
		bt.DeclareQueue(t, ch, name, nil)
	}
	for i := range 3000 {
		bt.Must(t, ch.Publish("", "from", false, false, amqp091.Publishing{DeliveryMode: 2, Body: fmt.Append(nil, i)}))
	}
	b := c.Brokers[leader]
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for source := httpserver.Messages(b.Source().Backlog); ctx.Err() == nil; {
			_, _ = source.MoveMessages(ctx, backlog.Move{Vhost: "/", From: "from", To: "to"}) // The last call can't complete.
		}
	}()
	c.Eventually("the first moved messages", func() bool {
		return !strings.Contains(bt.Request(t, b, bt.Guest, "GET", "queues/%2f/to", "", 200), `"messages":0,`)
	})
	c.cut(leader)
	cancel()
	c.Stop(leader)
	<-ended
}

// Brokers send requests to a peer as soon as they have a link to it, even if the peer is still starting.
func TestStartingBrokerListsItsQueues(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	_, err := bt.OpenChannel(t, bt.Dial(t, address)).QueueDeclare("mine", false, false, true, false, nil)
	bt.Must(t, err)
	starting := httpserver.Source(b.StartingSource())
	q, consumers, err := starting.Queue("/", "mine")
	if err != nil || !q.Exclusive || len(consumers) > 0 || len(starting.Queues()) != 1 {
		t.Errorf("got the queue %+v, %v; want one exclusive queue without consumers", q, err)
	}
}

// Prometheus needs no login, so it can scrape a broker that has no groups yet.
func TestABrokerThatAppliesItsLogHasMetrics(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	registry := metrics.NewRegistry()
	registry.Attach(b.UnopenedSource(), "1.2.3")
	w := httptest.NewRecorder()
	registry.Handler(slog.New(slog.DiscardHandler), nil).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, line := range []string{"\nmirrormq_log_disk_bytes ", "\nmirrormq_stream_disk_bytes 0\n", "\nmirrormq_queues 0\n"} {
		if !strings.Contains(w.Body.String(), line) {
			t.Errorf("the metrics lack %q, want all metrics", line)
		}
	}
}

func TestCountNowSplitsLargeRequests(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	ids := make([]entry.QueueID, 2*gateway.MaxCounted+3)
	for i := range ids {
		ids[i] = entry.QueueID(i + 1)
	}
	counts, err := b.Gateways().Get(1).Requests.CountNow(t.Context(), ids)
	if err != nil || len(counts) != len(ids) {
		t.Fatalf("got %d counts, want %d (error: %v)", len(counts), len(ids), err)
	}
	if counts, err = b.Gateways().Get(1).Requests.CountNow(t.Context(), nil); err != nil || len(counts) != 0 {
		t.Errorf("CountNow with no queues returned %v, %v; want no counts and no error", counts, err)
	}
}

func TestACancelledCallIsNotSent(t *testing.T) {
	t.Parallel()
	w := gateway.NewClient(gateway.Config{Group: 1, Session: 1, Voters: 3})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := w.Requests.CountNow(ctx, []entry.QueueID{1})
	testsupport.ExpectError(t, "CountNow without a leader", err, context.Canceled)
	if _, calls := w.Pending(); calls != 0 {
		t.Errorf("%d calls are pending for the next leader, want 0", calls)
	}
}

func TestLeaderTransferIsRefusedWithOneCopy(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	b.SetReady()
	s := b.Source().Admin
	if err := s.Transfer(t.Context(), 1, b.Config().Name); !errors.Is(err, apitypes.ErrRefused) || !errors.Is(err, gateway.ErrOneReplica) {
		t.Errorf("a transfer on a single broker returned %v, want ErrRefused and ErrOneReplica", err)
	}
	testsupport.ExpectError(t, "a transfer of an unknown group", s.Transfer(t.Context(), 7, b.Config().Name), apitypes.ErrNotFound)
	testsupport.ExpectError(t, "a transfer to an unknown broker", s.Transfer(t.Context(), 1, "b9"), apitypes.ErrRefused)
	// The leader also refuses a gateway that asks it directly.
	var refused groupmsg.RemoteError
	if err := b.Gateways().Get(1).Transfer(t.Context(), "b9"); !errors.As(err, &refused) || refused.Error() != gateway.ErrOneReplica.Error() {
		t.Errorf("a transfer through the gateway returned %v, want ErrOneReplica", err)
	}
}

// Regression: the broker listed the connection, but answered 404 and left it open.
func TestAStoppingBrokerClosesAConnectionForAnOperator(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", nil)
	b.SetStopping()
	listed := bt.Get[[]struct{ Name string }](t, b, "connections")
	bt.Request(t, b, bt.Guest, "DELETE", "connections/"+url.PathEscape(listed[0].Name), "", 204)
}

// A stopping broker first hands over its groups, and serves its clients meanwhile.
func TestAStoppingBrokerListsItsClients(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", nil)
	c.Subscribe("q")
	b.SetStopping()
	for _, list := range []string{"connections", "channels", "consumers"} {
		if got := bt.Get[[]any](t, b, list); len(got) != 1 {
			t.Errorf("the API lists %d %s, want 1", len(got), list)
		}
	}
}
