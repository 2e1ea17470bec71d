package broker

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// overHTTP enables the management API on a free port.
func overHTTP(c *Config) { c.HTTP = "127.0.0.1:0" }

// order sends a request to the management API as the given user ("name:password"). It fails the
// test unless the status is code.
func order(t testing.TB, b *Broker, as, method, path, body string, code int) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+b.HTTPAddr().String()+"/api/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	user, password, _ := strings.Cut(as, ":")
	r.SetBasicAuth(user, password)
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	if answer.StatusCode != code {
		t.Fatalf("%s %s %s: %s %s, want %d", method, path, body, answer.Status, text, code)
	}
	return string(text)
}

const asGuest, everything = "guest:guest", `{"configure":".*","write":".*","read":".*"}`

// asUser opens a connection as a user whose password is the name.
func asUser(t testing.TB, address, user, vhost string) *rawClient {
	t.Helper()
	c := openRaw(t, address, rawOptions{user: user, password: user, vhost: vhost})
	c.openChannel(1)
	return c
}

// loginRefused expects a login to be refused.
func loginRefused(t testing.TB, address, user, password string) {
	t.Helper()
	c := dialRaw(t, address)
	c.login(rawOptions{user: user, password: password, capabilities: amqp.Table{"authentication_failure_close": true}})
	c.connectionError(403, "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile.")
}

func TestUsersAreManagedOverHTTP(t *testing.T) {
	b, address := startBroker(t, overHTTP)
	loginRefused(t, address, "u", "u")
	order(t, b, asGuest, "PUT", "users/u", `{"password":"u","tags":""}`, 201)
	refusedVhost(t, address, "u", "/", "NOT_ALLOWED - access to vhost '/' refused for user 'u'")
	order(t, b, asGuest, "PUT", "permissions/%2f/u", everything, 201)
	c := asUser(t, address, "u", "/")
	c.declare("q", durableQueue)

	// Revoking and granting permissions both affect open connections.
	order(t, b, asGuest, "PUT", "permissions/%2f/u", `{"configure":"","write":"","read":""}`, 204)
	c.send(1, &amqp.QueuePurge{Queue: "q"})
	c.channelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")
	order(t, b, asGuest, "PUT", "permissions/%2f/u", everything, 204)
	c.openChannel(1)
	call[*amqp.QueuePurgeOk](c, &amqp.QueuePurge{Queue: "q"})
	order(t, b, asGuest, "DELETE", "permissions/%2f/u", "", 204)
	c.send(1, &amqp.QueuePurge{Queue: "q"})
	c.channelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")

	// A new password applies from the next login.
	order(t, b, asGuest, "PUT", "permissions/%2f/u", everything, 201)
	order(t, b, asGuest, "PUT", "users/u", `{"password":"new","tags":""}`, 204)
	c.openChannel(1)
	call[*amqp.QueuePurgeOk](c, &amqp.QueuePurge{Queue: "q"})
	loginRefused(t, address, "u", "u")
	openRaw(t, address, rawOptions{user: "u", password: "new"})
	// RabbitMQ's example hash, for the password "test12".
	order(t, b, asGuest, "PUT", "users/u", `{"password_hash":"kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR","tags":""}`, 204)
	openRaw(t, address, rawOptions{user: "u", password: "test12"})

	order(t, b, asGuest, "DELETE", "users/u", "", 204)
	c.connectionError(320, "CONNECTION_FORCED - user 'u' is deleted")
	loginRefused(t, address, "u", "test12")
	if got := order(t, b, asGuest, "GET", "permissions", "", 200); strings.Contains(got, `"u"`) {
		t.Errorf("the deleted user's permissions are left: %s", got)
	}
}

func refusedVhost(t testing.TB, address, user, vhost, text string) {
	t.Helper()
	c := dialRaw(t, address)
	c.login(rawOptions{user: user, password: user})
	m := receive[*amqp.ConnectionTune](c, 0)
	c.send(0, &amqp.ConnectionTuneOk{ChannelMax: m.ChannelMax, FrameMax: m.FrameMax}, &amqp.ConnectionOpen{VirtualHost: vhost})
	c.connectionError(530, text)
}

func TestGuestCanBeReplaced(t *testing.T) {
	b, address := startBroker(t, overHTTP)
	const last = `"error":"refused"`
	for _, put := range []string{`{"password":"x","tags":""}`, `{"tags":"administrator"}`, `{"password":"","tags":"administrator"}`} {
		if got := order(t, b, asGuest, "PUT", "users/guest", put, 409); !strings.Contains(got, last) {
			t.Errorf("PUT %s answered %s, want %q", put, got, last)
		}
	}
	order(t, b, asGuest, "DELETE", "users/guest", "", 409)
	order(t, b, asGuest, "PUT", "users/guest", `{"password":"other","tags":"administrator"}`, 204)
	loginRefused(t, address, "guest", "guest")
	order(t, b, asGuest, "GET", "users", "", 401)
	order(t, b, "guest:other", "PUT", "users/root", `{"password":"toor","tags":"administrator"}`, 201)
	order(t, b, "root:toor", "DELETE", "users/guest", "", 204)
	loginRefused(t, address, "guest", "other")
	order(t, b, "root:toor", "DELETE", "users/root", "", 409)
	// An administrator can manage a vhost without having permissions in it.
	if got := order(t, b, "root:toor", "GET", "permissions", "", 200); got != "[]" {
		t.Errorf("the permissions are %s, want none", got)
	}
	order(t, b, "root:toor", "GET", "queues/%2f", "", 200)
}

func TestAVhostIsDeletedWithItsContents(t *testing.T) {
	b, address := startBroker(t, overHTTP)
	refusedVhost(t, address, "guest", "v", "NOT_ALLOWED - vhost v not found")
	order(t, b, asGuest, "PUT", "users/u", `{"password":"u","tags":""}`, 201)
	order(t, b, asGuest, "PUT", "vhosts/v", `{"description":"a try"}`, 201)
	refusedVhost(t, address, "u", "v", "NOT_ALLOWED - access to vhost 'v' refused for user 'u'")
	order(t, b, asGuest, "PUT", "permissions/v/u", everything, 201)
	order(t, b, asGuest, "PUT", "permissions/%2f/u", everything, 201)

	stays := asUser(t, address, "u", "/")
	stays.declare("q", durableQueue)
	goes := asUser(t, address, "u", "v")
	goes.declare("q", durableQueue)
	goes.declare("mine")
	call[*amqp.ConfirmSelectOk](goes, &amqp.ConfirmSelect{})
	for i := range 3 {
		goes.publish("", "q", fmt.Sprint(i))
		receive[*amqp.BasicAck](goes, 1)
	}
	goes.get("q") // One is unacked.
	q := b.metadata.Queue("v", "q")

	order(t, b, asGuest, "DELETE", "vhosts/v", "", 204)
	goes.connectionError(320, "CONNECTION_FORCED - vhost 'v' is deleted")
	order(t, b, asGuest, "GET", "queues/v", "", 404)
	if counts, err := b.gateways.Get(q.Group).Count(t.Context(), q.ID); err == nil && counts.Ready+counts.Unacked > 0 {
		t.Errorf("the group still counts %+v for the deleted queue, want no messages", counts)
	}
	order(t, b, asGuest, "GET", "permissions/v/u", "", 404)
	if got := call[*amqp.QueueDeclareOk](stays, &amqp.QueueDeclare{Queue: "q", Passive: true}); got.MessageCount != 0 {
		t.Errorf("the other vhost's queue is %+v, want it empty", got)
	}
	// A new vhost with the same name starts empty.
	order(t, b, asGuest, "PUT", "vhosts/v", "", 201)
	again := openRaw(t, address, rawOptions{vhost: "v"})
	again.openChannel(1)
	again.send(1, &amqp.QueueDeclare{Queue: "q", Passive: true})
	again.channelError(404, "NOT_FOUND - no queue 'q' in vhost 'v'")
}

// deletingCore runs a deletion right after the first check of a vhost. The View before that check
// reads the cluster's name.
type deletingCore struct {
	amqpserver.Metadata
	views int
	then  func()
}

func (d *deletingCore) View(f func(*topology.State)) {
	d.Metadata.View(f)
	if d.views++; d.views == 2 {
		d.then()
	}
}

func TestAConnectionBeingOpenedWhenItsUserIsDeletedIsRefused(t *testing.T) {
	b := memoryBroker(t, 1)
	addUser(t, b, ".*", ".*", ".*")
	f, address := serveMetadata(t, &deletingCore{Metadata: b.metadata, then: func() {
		if _, err := b.metadata.Change(context.Background(), topology.AppendDeleteUser(raftgroup.TakeOps(), "u")); err != nil {
			t.Error(err)
		}
	}}, testFrontConfig(b))
	refusedVhost(t, address, "u", "/", "NOT_ALLOWED - access to vhost '/' refused for user 'u'")
	if n := len(f.ListConnections()); n != 0 {
		t.Errorf("%d connections are open, want 0", n)
	}
}

// A broker that receives the topology as a checkpoint skips the entries that deleted users and
// permissions.
func TestASentTopologyCountsOnOpenConnections(t *testing.T) {
	b, address := startBroker(t)
	addUser(t, b, ".*", ".*", ".*")
	c := asUser(t, address, "u", "/")
	c.declare("q", durableQueue)
	version := func() (v uint64) {
		b.metadata.View(func(s *topology.State) { v = s.AccessVersion() })
		return v
	}
	// sent applies a change through a checkpoint instead of an entry.
	sent := func(change []byte) {
		var checkpoint bytes.Buffer
		b.metadata.View(func(s *topology.State) {
			if err := s.Checkpoint(&checkpoint); err != nil {
				t.Error(err)
			}
		})
		if _, err := b.metadata.Change(t.Context(), raftgroup.TakeOps()); err != nil {
			t.Fatal(err)
		}
		state, err := topology.Restore(&checkpoint)
		if err != nil {
			t.Fatal(err)
		}
		var at uint64
		b.metadata.View(func(s *topology.State) { at = s.Applied() })
		payload := topology.AppendSubmission(topology.AppendBatch(nil, 1), entry.SessionID(at), 1, change)
		if err := state.Apply(at, payload, new(topology.Effects)); err != nil {
			t.Fatal(err)
		}
		checkpoint.Reset()
		if err := state.Checkpoint(&checkpoint); err != nil {
			t.Fatal(err)
		}
		adopt, err := b.metadata.Checkpoints().State().Restore(entry.Position{Index: at}, &checkpoint)
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		b.metadata.Loop().Call(func() {
			adopt()
			close(done)
		})
		<-done
	}
	before := version()
	sent(topology.AppendPutPermission(nil, topology.Permission{User: "u", Vhost: "/"}))
	if version() <= before {
		t.Errorf("access version %d after the checkpoint, want more than %d", version(), before)
	}
	c.send(1, &amqp.QueuePurge{Queue: "q"})
	c.channelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")
	sent(topology.AppendDeleteUser(nil, "u"))
	c.connectionError(320, "CONNECTION_FORCED - user 'u' is deleted")
}
