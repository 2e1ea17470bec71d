package broker_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Regression: two brokers each deleted one of the two administrators, because each broker still saw
// the other administrator.
func TestConcurrentDeletesKeepOneAdministrator(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	b.SetReady()
	source := b.Source()
	api := httpserver.New(httpserver.Config{Source: source, ClusterAdmin: source.Admin, Metrics: metrics.NewRegistry()})
	call := func(method, path string, body, result any) int {
		status, _ := api.Call(t.Context(), users.Operator, method, path, body, result)
		return status
	}
	call("PUT", "users/root", map[string]string{"password": "toor", "tags": users.Administrator}, nil)
	ended := make(chan int, 2)
	for _, name := range []string{"root", "guest"} {
		go func() { ended <- call("DELETE", "users/"+name, nil, nil) }()
	}
	first, second := <-ended, <-ended
	var left []apitypes.User
	call("GET", "users", nil, &left)
	if min(first, second) != 204 || max(first, second) != 409 || len(left) != 1 {
		t.Errorf("the deletes returned %d and %d, and %d users are left; want 204, 409 and 1 user", first, second, len(left))
	}
}

// The vhost's queues are in several groups with different leaders.
func TestAVhostIsDeletedInAllGroups(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(config *broker.Config) { config.Groups = 3 })
	bt.Request(t, c.Brokers["b1"], bt.Guest, "PUT", "vhosts/v", "", 201)
	clients := make(map[string]*bt.Raw)
	var queues []*topology.Queue
	for i, name := range c.Names {
		clients[name] = bt.OpenRaw(t, c.Address(name), bt.RawOptions{Vhost: "v"})
		clients[name].OpenChannel(1)
		bt.Call[*amqp.ConfirmSelectOk](clients[name], &amqp.ConfirmSelect{})
		clients[name].Declare(fmt.Sprint("mine", i))
		for j := range 3 {
			queue := fmt.Sprint("q", i, j)
			clients[name].Declare(queue, bt.DurableQueue)
			clients[name].Publish("", queue, "body")
			bt.Receive[*amqp.BasicAck](clients[name], 1)
		}
	}
	c.Brokers["b1"].Metadata().View(func(s *topology.State) { queues = s.Queues("v") })
	bt.Request(t, c.Brokers["b2"], bt.Guest, "DELETE", "vhosts/v", "", 204)
	for name, client := range clients {
		t.Log(name)
		client.ExpectConnectionError(320, "CONNECTION_FORCED - vhost 'v' is deleted")
	}
	left := func(id entry.QueueID) (n int) {
		for _, name := range c.Names {
			for _, g := range c.Brokers[name].Groups().All() {
				there, _ := raftgroup.Ask(t.Context(), g.Loop(), func() bool { _, there := g.State().Queue(id); return there })
				if there {
					n++
				}
			}
		}
		return n
	}
	if len(queues) != 12 {
		t.Fatalf("there were %d queues, want 12", len(queues))
	}
	for _, q := range queues {
		c.Eventually("queue "+q.Name+" to be deleted", func() bool { return left(q.ID) == 0 })
	}
}

func TestAVhostIsDeletedWithItsContents(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	bt.ExpectVhostRefused(t, address, "guest", "v", "NOT_ALLOWED - vhost v not found")
	bt.Request(t, b, bt.Guest, "PUT", "users/u", `{"password":"u","tags":""}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/v", `{"description":"a try"}`, 201)
	bt.ExpectVhostRefused(t, address, "u", "v", "NOT_ALLOWED - access to vhost 'v' refused for user 'u'")
	bt.Request(t, b, bt.Guest, "PUT", "permissions/v/u", bt.AllPermissions, 201)
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/u", bt.AllPermissions, 201)

	stays := bt.AsUser(t, address, "u", "/")
	stays.Declare("q", bt.DurableQueue)
	goes := bt.AsUser(t, address, "u", "v")
	goes.Declare("q", bt.DurableQueue)
	goes.Declare("mine")
	bt.Call[*amqp.ConfirmSelectOk](goes, &amqp.ConfirmSelect{})
	for i := range 3 {
		goes.Publish("", "q", fmt.Sprint(i))
		bt.Receive[*amqp.BasicAck](goes, 1)
	}
	goes.Get("q") // Leave one message unacked.
	q := b.Metadata().Queue("v", "q")

	bt.Request(t, b, bt.Guest, "DELETE", "vhosts/v", "", 204)
	goes.ExpectConnectionError(320, "CONNECTION_FORCED - vhost 'v' is deleted")
	bt.Request(t, b, bt.Guest, "GET", "queues/v", "", 404)
	if counts, err := b.Gateways().Get(q.Group).Requests.Count(t.Context(), q.ID); err == nil && counts.Ready+counts.Unacked > 0 {
		t.Errorf("the group still counts %+v for the deleted queue, want no messages", counts)
	}
	bt.Request(t, b, bt.Guest, "GET", "permissions/v/u", "", 404)
	if got := bt.Call[*amqp.QueueDeclareOk](stays, &amqp.QueueDeclare{Queue: "q", Passive: true}); got.MessageCount != 0 {
		t.Errorf("the other vhost's queue is %+v, want it empty", got)
	}
	// A new vhost with the same name starts empty.
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/v", "", 201)
	again := bt.OpenRaw(t, address, bt.RawOptions{Vhost: "v"})
	again.OpenChannel(1)
	again.Send(1, &amqp.QueueDeclare{Queue: "q", Passive: true})
	again.ExpectChannelError(404, "NOT_FOUND - no queue 'q' in vhost 'v'")
}

// deletingCore runs a deletion right after the handshake first checks the vhost. That check is the
// second call of View; the first call reads the cluster's name.
type deletingCore struct {
	messaging.Metadata
	views int
	then  func()
}

func (d *deletingCore) View(f func(*topology.State)) {
	d.Metadata.View(f)
	if d.views++; d.views == 2 {
		d.then()
	}
}

func TestDeletingUserDuringHandshakeRefusesConnection(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	ops := topology.AppendPutUser(raftgroup.TakeOps(), users.User{Name: "u", PasswordHash: users.HashPassword([]byte("salt"), "u")})
	_, err := b.Metadata().Change(t.Context(), topology.AppendPutPermission(ops, users.Permission{User: "u", Vhost: "/", Configure: ".*", Write: ".*", Read: ".*"}))
	bt.Must(t, err)
	f, address := serveMetadata(t, &deletingCore{Metadata: b.Metadata().ForClients(), then: func() {
		if _, err := b.Metadata().Change(context.Background(), topology.AppendDeleteUser(raftgroup.TakeOps(), "u")); err != nil {
			t.Error(err)
		}
	}}, testFrontConfig(b))
	bt.ExpectVhostRefused(t, address, "u", "/", "NOT_ALLOWED - access to vhost '/' refused for user 'u'")
	if n := len(f.ListConnections()); n != 0 {
		t.Errorf("%d connections are open, want 0", n)
	}
}

// A broker that receives the topology as a checkpoint never applies the log entries in which users
// and permissions were deleted.
func TestTopologyCheckpointAffectsOpenConnections(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	bt.AddUser(t, b, ".*", ".*", ".*")
	c := bt.AsUser(t, address, "u", "/")
	c.Declare("q", bt.DurableQueue)
	version := func() (v uint64) {
		b.Metadata().View(func(s *topology.State) { v = s.AccessVersion() })
		return v
	}
	// This function applies a change through a checkpoint instead of a log entry.
	sent := func(change []byte) {
		var checkpoint bytes.Buffer
		b.Metadata().View(func(s *topology.State) {
			if err := s.Checkpoint(&checkpoint); err != nil {
				t.Error(err)
			}
		})
		_, err := b.Metadata().Change(t.Context(), raftgroup.TakeOps())
		bt.Must(t, err)
		state, err := topology.Restore(&checkpoint)
		bt.Must(t, err)
		var at uint64
		b.Metadata().View(func(s *topology.State) { at = s.Applied() })
		payload := topology.AppendSubmission(topology.AppendBatch(nil, 1), entry.SessionID(at), 1, change)
		bt.Must(t, state.Apply(at, payload, new(topology.Effects)))
		checkpoint.Reset()
		bt.Must(t, state.Checkpoint(&checkpoint))
		adopt, err := b.Metadata().Checkpoints().State().Restore(entry.Position{Index: at}, &checkpoint)
		bt.Must(t, err)
		done := make(chan struct{})
		b.Metadata().Loop().Call(func() {
			adopt()
			close(done)
		})
		<-done
	}
	before := version()
	sent(topology.AppendPutPermission(nil, users.Permission{User: "u", Vhost: "/"}))
	if version() <= before {
		t.Errorf("the access version is %d after the checkpoint, want more than %d", version(), before)
	}
	c.Send(1, &amqp.QueuePurge{Queue: "q"})
	c.ExpectChannelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")
	sent(topology.AppendDeleteUser(nil, "u"))
	c.ExpectConnectionError(320, "CONNECTION_FORCED - user 'u' is deleted")
}
