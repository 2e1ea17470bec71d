package topology

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

func TestNewStateHasGuest(t *testing.T) {
	d := newDriver(t)
	for range 2 {
		s := d.state
		if !s.Users().VerifyPassword("guest", "guest") || s.Users().VerifyPassword("guest", "Guest") || s.Users().VerifyPassword("other", "guest") || s.Users().VerifyPassword("other", "") {
			t.Fatal("want 'guest' as the only valid password of user guest")
		}
		if u := s.Users().Named("guest"); !u.HasTag("administrator") || s.CheckVhost("guest", "/") != nil {
			t.Fatalf("guest is %+v, want an administrator with access to /", u)
		}
		d.restart()
	}
}

// The test uses the example in RabbitMQ's documentation ("Passwords: computing password hash").
func TestPasswordHashMatchesRabbitMQ(t *testing.T) {
	hash := users.HashPassword([]byte{0x90, 0x8d, 0xc6, 0x0a}, "test12")
	if got := base64.StdEncoding.EncodeToString(hash); got != "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR" {
		t.Errorf("the hash is %s, want the one in RabbitMQ's documentation", got)
	}
}

func TestUserWithoutPasswordHashCantLogIn(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutUser(nil, users.User{Name: "u"}))
	if d.state.Users().VerifyPassword("u", "") {
		t.Error("a user without a password hash can log in with an empty password")
	}
	if r := d.do(AppendPutUser(nil, users.User{Name: "u", PasswordHash: []byte("short")})); r.Code != Invalid {
		t.Errorf("putting a user whose hash is too short returned %+v, want Invalid", r)
	}
}

func TestAccessVersionChangesWithPermissions(t *testing.T) {
	d := newDriver(t)
	for _, ops := range [][]byte{
		AppendPutUser(nil, users.User{Name: "u"}),
		AppendPutPermission(nil, users.Permission{User: "u", Vhost: "/", Configure: ".*"}),
		AppendPutVhost(nil, Vhost{Name: "v"}),
		AppendDeletePermission(nil, "u", "/"),
		AppendDeleteVhost(nil, "v"),
		AppendDeleteUser(nil, "u"),
	} {
		before := d.state.AccessVersion()
		d.do(ops)
		if d.state.AccessVersion() == before || !d.fx.Changed {
			t.Errorf("op %d did not change the access version, or did not set Changed", ops[0])
		}
	}
	before := d.state.AccessVersion()
	d.queue("q")
	if d.state.AccessVersion() != before {
		t.Error("declaring a queue changed the access version")
	}
}

func TestRedeclareReturnsExistingObject(t *testing.T) {
	d := newDriver(t)
	q := d.queue("q")
	r := d.do(d.must(AppendDeclareQueue(nil, &Queue{ID: 99, Vhost: "/", Name: "q"})))
	if r.Code != Exists || r.Queue != q || d.fx.Changed || len(d.fx.QueuesAdded) > 0 {
		t.Errorf("redeclaring a queue: got %+v, want Exists with the queue and no effects", r)
	}
	d.exchange("x", "topic", nil)
	r = d.do(d.must(AppendDeclareExchange(nil, &Exchange{Vhost: "/", Name: "x", Kind: "direct"})))
	if r.Code != Exists || r.Exchange.Kind != "topic" || d.fx.Changed {
		t.Errorf("redeclaring an exchange: got %+v, want Exists with the topic exchange and no effects", r)
	}
}

func TestDuplicateSubmissionIsAppliedOnce(t *testing.T) {
	d := newDriver(t)
	ops := d.must(AppendDeclareQueue(nil, &Queue{ID: 1, Vhost: "/", Name: "q"}))
	ops = AppendDeleteQueue(ops, "/", "q", 0)
	payload := AppendSubmission(AppendSubmission(AppendBatch(nil, 1), 5, 7, ops), 5, 7, ops)
	var fx Effects
	testsupport.Must(t, d.state.Apply(1, payload, &fx))
	d.restart()
	testsupport.Must(t, d.state.Apply(2, payload, &fx))
	var duplicates []bool
	for _, r := range fx.Results {
		duplicates = append(duplicates, r.Duplicate)
	}
	if !slices.Equal(duplicates, []bool{false, true, true, true}) || len(fx.QueuesAdded) != 1 {
		t.Errorf("the effects are %+v, want three duplicate results and one added queue", fx)
	}
}

func TestDeleteByOldIDKeepsRedeclaredQueue(t *testing.T) {
	d := newDriver(t)
	old := d.queue("q")
	d.do(AppendDeleteQueue(nil, "/", "q", old.ID))
	again := d.queue("q")
	if r := d.do(AppendDeleteQueue(nil, "/", "q", old.ID)); r.Code != Missing || d.state.Queue("/", "q") != again {
		t.Errorf("deleting by the old id: got %+v, want Missing and the new queue kept", r)
	}
}

func TestExclusiveQueuesAreDeletedWithTheirConnection(t *testing.T) {
	d := newDriver(t)
	for i, owner := range []string{"c1", "c2", "c1"} {
		q := d.declare(Queue{Name: fmt.Sprint("q", i), Exclusive: true, Durable: true, Owner: owner, Group: entry.Volatile, Broker: "b", Boot: 1})
		if q.Durable {
			t.Error("an exclusive queue is durable")
		}
		d.do(d.bind(Binding{Vhost: "/", Source: "amq.fanout", Destination: q.Name}))
	}
	d.restart()
	d.do(AppendDeleteOwned(nil, "c1"))
	if got := d.route("amq.fanout", "", nil); !slices.Equal(got, []string{"q1"}) || len(d.fx.QueuesDeleted) != 2 {
		t.Errorf("the queues %v are left and %d were deleted, want q1 left and 2 deleted", got, len(d.fx.QueuesDeleted))
	}
}

// appendDeleteVolatile encodes an op that only old logs have.
func appendDeleteVolatile(dst []byte, broker string, boot uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opDeleteVolatile)), broker), boot)
}

func TestVolatileQueuesOfEarlierBootsAreDeleted(t *testing.T) {
	d := newDriver(t)
	d.queue("durable")
	for _, q := range []Queue{{Name: "old", Broker: "b1", Boot: 1}, {Name: "new", Broker: "b1", Boot: 2}, {Name: "other", Broker: "b2", Boot: 1}} {
		q.Group = entry.Volatile
		d.declare(q)
	}
	d.do(appendDeleteVolatile(nil, "b1", 2))
	if len(d.fx.QueuesDeleted) != 1 || d.fx.QueuesDeleted[0].Name != "old" {
		t.Errorf("deleted %+v, want only the queue 'old'", d.fx.QueuesDeleted)
	}
	d.do(appendDeleteVolatile(nil, "b1", 0))
	if len(d.state.registry.byID) != 2 {
		t.Errorf("%d queues are left, want 2", len(d.state.registry.byID))
	}
}

func TestAutoDeleteCascadesThroughExchangeChain(t *testing.T) {
	d := newDriver(t)
	const chain = 3000
	q := d.queue("q")
	for i := range chain {
		d.declareExchange(Exchange{Name: fmt.Sprintf("x%04d", i), Kind: "fanout", AutoDelete: true, Durable: true})
		b := Binding{Vhost: "/", Source: fmt.Sprintf("x%04d", i), Destination: "q"}
		if i > 0 {
			b.ToExchange, b.Destination = true, fmt.Sprintf("x%04d", i-1)
		}
		d.do(d.bind(b))
	}
	d.do(d.bind(Binding{Vhost: "/", Source: "amq.topic", ToExchange: true, Destination: "x0007"}))
	d.restart()
	if got := d.route(fmt.Sprintf("x%04d", chain-1), "", nil); len(got) != 1 {
		t.Fatalf("a chain of exchanges leads to %v, want one queue", got)
	}
	d.do(AppendDeleteQueue(nil, "/", "q", q.ID))
	if n := len(d.fx.ExchangesDeleted); n != chain || d.fx.ExchangesDeleted[0].Name != "x0000" {
		t.Errorf("%d exchanges deleted, want the whole chain, x0000 first", n)
	}
	if got := d.state.Bindings("/"); len(got) != 0 {
		t.Errorf("bindings left: %v, want none", got)
	}
}

func TestUnbindingTheLastBindingDeletesItsAutoDeleteExchange(t *testing.T) {
	d := newDriver(t)
	d.queue("q")
	d.declareExchange(Exchange{Name: "x", Kind: "topic", AutoDelete: true})
	one, two := Binding{Vhost: "/", Source: "x", Destination: "q", RoutingKey: "a"}, Binding{Vhost: "/", Source: "x", ToExchange: true, Destination: "x", RoutingKey: "#"}
	d.do(d.bind(one))
	d.do(d.bind(two))
	d.do(d.unbind(one))
	if d.state.Exchange("/", "x") == nil {
		t.Fatal("the exchange was deleted while it still had a binding")
	}
	d.do(d.unbind(two))
	if d.state.Exchange("/", "x") != nil {
		t.Fatal("the exchange still exists after its last binding was removed")
	}
	d.do(d.must(AppendDeclareExchange(nil, &Exchange{Vhost: "/", Name: "x", Kind: "direct", AutoDelete: true})))
	if d.state.Exchange("/", "x") == nil {
		t.Fatal("an auto-delete exchange was deleted before its first binding")
	}
}

func TestDeletingVhostDeletesItsContents(t *testing.T) {
	d := newDriver(t)
	d.apply(sampleOps(t))
	before := len(d.state.registry.byID)
	d.do(AppendDeleteVhost(nil, "v"))
	if before != 2 || len(d.state.registry.byID) != 0 || len(d.fx.QueuesDeleted) != 2 || len(d.fx.ExchangesDeleted) != 1 || !slices.Equal(d.fx.VhostsDeleted, []string{"v"}) {
		t.Errorf("left %d queues, effects %+v; want none left, and 2 queues, 1 exchange and vhost v deleted", len(d.state.registry.byID), d.fx)
	}
	if got := d.state.Users().Permissions(); len(got) != 1 {
		t.Errorf("permissions left: %v, want 1", got)
	}
	if _, err := d.state.Route("v", []byte("x"), nil, nil, nil); err == nil {
		t.Error("routing in a deleted vhost succeeded, want an error")
	}
	d.restart()
}

func TestNamesThatAreTooLongAreInvalid(t *testing.T) {
	d := newDriver(t)
	long := strings.Repeat("n", 256)
	d.queue("q")
	for i, ops := range [][]byte{
		d.must(AppendDeclareQueue(nil, &Queue{ID: 5, Vhost: "/", Name: long})),
		d.must(AppendDeclareQueue(nil, &Queue{ID: 5, Vhost: "/"})),
		d.must(AppendDeclareQueue(nil, &Queue{Vhost: "/", Name: "no id"})),
		d.must(AppendDeclareQueue(nil, &Queue{ID: 1, Vhost: "/", Name: "an id that is taken"})),
		d.must(AppendDeclareQueue(nil, &Queue{ID: 5, Vhost: "/", Name: "no owner", Exclusive: true})),
		d.must(AppendDeclareExchange(nil, &Exchange{Vhost: "/", Name: long, Kind: "direct"})),
		d.must(AppendDeclareExchange(nil, &Exchange{Vhost: "/", Name: "x", Kind: "unknown"})),
		d.bind(Binding{Vhost: "/", Source: "amq.topic", Destination: "q", RoutingKey: long}),
		d.bind(Binding{Vhost: "/", Source: "amq.match", Destination: "q", Arguments: amqp.Table{"x-match": "some"}}),
		AppendPutVhost(nil, Vhost{Name: long}),
		AppendPutUser(nil, users.User{Name: long}),
		AppendPutPermission(nil, users.Permission{User: "guest", Vhost: "/", Read: strings.Repeat("a", 5000)}),
	} {
		if r := d.do(ops); r.Code != Invalid || d.fx.Changed || r.Refusal("/") == nil {
			t.Errorf("case %d: got %+v, want Invalid with a refusal and no change", i, r)
		}
	}
}

func TestEncodingErrorLeavesBufferUnchanged(t *testing.T) {
	bad := amqp.Table{"a": struct{}{}}
	before := []byte("before")
	for i, f := range []func() ([]byte, error){
		func() ([]byte, error) { return AppendDeclareQueue(before, &Queue{Arguments: bad}) },
		func() ([]byte, error) { return AppendDeclareExchange(before, &Exchange{Arguments: bad}) },
		func() ([]byte, error) { return AppendBind(before, &Binding{Arguments: bad}) },
	} {
		if got, err := f(); err == nil || !bytes.Equal(got, before) {
			t.Errorf("case %d returned %q, %v; want the bytes unchanged and an error", i, got, err)
		}
	}
}

func TestQueuesAreCountedByGroup(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutVhost(nil, Vhost{Name: "v"}))
	for i, q := range []Queue{{Vhost: "/", Group: 1}, {Vhost: "/", Group: 2}, {Vhost: "v", Group: 1}, {Vhost: "v", Group: 3}} {
		q.Name = fmt.Sprint("q", i)
		d.declare(q)
	}
	expect := func(want ...int) {
		t.Helper()
		for i, n := range want {
			if got := d.state.Registry().QueuesIn(entry.GroupID(i + 1)); got != n {
				t.Errorf("%d queues in group %d, want %d", got, i+1, n)
			}
		}
	}
	expect(2, 1, 1)
	d.restart()
	expect(2, 1, 1)
	d.do(AppendDeleteQueue(nil, "/", "q1", 0))
	d.do(AppendDeleteVhost(nil, "v"))
	d.restart()
	expect(1, 0, 0)
}

// While the topology deletes a connection's queues, all other clients have to wait for it. A
// quadratic algorithm would take more than half a minute in this test.
func TestDeletingOwnedQueuesIsNotQuadratic(t *testing.T) {
	d := newDriver(t)
	const queues = 80_000
	for i := range queues {
		q := d.declare(Queue{Name: fmt.Sprint("q", i), Exclusive: true, Owner: "c", Group: entry.Volatile})
		d.do(d.bind(Binding{Vhost: "/", Source: "amq.fanout", Destination: q.Name}))
	}
	began := time.Now()
	d.do(AppendDeleteOwned(nil, "c"))
	if took := time.Since(began); took > 8*time.Second {
		t.Errorf("deleting %d queues took %v, want at most 8 s", queues, took)
	}
	if left := len(d.state.registry.byID) + len(d.state.Registry().OwnedBy("c")); left > 0 || len(d.fx.QueuesDeleted) != queues {
		t.Errorf("%d queues left, %d deleted; want all deleted", left, len(d.fx.QueuesDeleted))
	}
}
