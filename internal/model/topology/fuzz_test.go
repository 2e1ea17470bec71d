package topology

import (
	"bytes"
	"crypto/md5"
	"errors"
	"runtime"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// sampleOps returns an op of every kind.
func sampleOps(t testing.TB) []byte {
	d := driver{t: t}
	arguments := amqp.Table{"x-match": "any", "a": int32(1), "t": amqp.Table{"n": nil}}
	b := AppendPutVhost(AppendForgetTransient(nil, 0), Vhost{Name: "v", Description: "d", Tags: []string{"x"}, DefaultQueueType: "quorum"})
	b = AppendPutUser(b, users.User{Name: "u", PasswordHash: users.HashPassword([]byte("salt"), "p"), Tags: []string{"administrator", "y"}})
	b = AppendPutFirstUser(b, users.User{Name: "w", PasswordHash: users.HashPassword([]byte("salt"), "p")})
	b = AppendPutPermission(b, users.Permission{User: "u", Vhost: "v", Configure: ".*", Write: "^a", Read: ""})
	b = append(b, d.must(AppendDeclareExchange(nil, &Exchange{Vhost: "v", Name: "x", Kind: "headers", AutoDelete: true, Arguments: amqp.Table{"alternate-exchange": "y"}}))...)
	b = append(b, d.must(AppendDeclareQueue(nil, &Queue{ID: 7, Group: 1 << 31, Vhost: "v", Name: "q", Exclusive: true, Owner: "c", Broker: "b", Boot: 9, Type: "classic"}))...)
	b = append(b, d.must(AppendDeclareQueue(nil, &Queue{ID: 8, Group: 3, Vhost: "v", Name: "r", Durable: true, AckQuorum: "all", Arguments: amqp.Table{"x-ack-quorum": "all"}}))...)
	b = append(b, d.must(AppendBind(nil, &Binding{Vhost: "v", Source: "x", Destination: "q", RoutingKey: "k", Arguments: arguments}))...)
	b = append(b, d.must(AppendBind(nil, &Binding{Vhost: "v", Source: "amq.topic", Destination: "x", ToExchange: true, RoutingKey: "a.*.#"}))...)
	b = append(b, d.must(AppendPutPolicy(nil, &policies.Policy{Vhost: "v", Name: "p", Pattern: "^(?!amq).*", ApplyTo: "all", Priority: -1, Definition: amqp.Table{"max-length": int64(7)}}))...)
	b = d.must(AppendPutPolicy(b, &policies.Policy{Vhost: "v", Name: "r", ApplyTo: "all", Definition: amqp.Table{"overflow": "drop-head"}, Revised: true}))
	b = AppendPutLimit(AppendPutLimit(b, LimitOf{Name: "v"}, MaxQueues, 9), LimitOf{true, "u"}, MaxChannels, -1)
	b = AppendPutParameter(AppendPutParameter(b, parameters.Parameter{Name: "g", Value: "1"}), parameters.Parameter{Vhost: "v", Component: "shovel", Name: "s", Value: "{}"})
	b = AppendNoteDefinitions(AppendPutUser(b, users.User{Name: "m", PasswordHash: append([]byte("salt"), make([]byte, md5.Size)...), Hashing: users.MD5}), "hash")
	b = AppendRaiseSessionEpoch(b, "u", 1)
	b = AppendPutOwnedParameter(b, parameters.Parameter{Vhost: "v", Component: "shovel", Name: "owned", Value: "{}", Owner: "u"})
	b = AppendAdoptParameter(b, parameters.Parameter{Vhost: "v", Component: "shovel", Name: "s", Value: "{}", Owner: "m"})
	b = AppendWithdrawBroker(AppendAssignLink(b, linkstate.LinkID{Vhost: "v", Kind: linkstate.QueueLink, Name: "r", Upstream: "up"}, 0, "b", true), "b", true)
	move := parameters.Parameter{Vhost: "v", Component: parameters.RecordComponent, Name: "m", Value: "1", Owner: "u"}
	b = AppendSwapRecord(AppendPutOwnedParameter(b, move), move, "2")
	b = AppendPutMigrationValue(AppendSwapMigration(b, "f", "", "{}", "u"), "f", "count", "1")
	b = AppendPutTopicPermission(AppendKeepSessionKey(b, "key"), users.TopicPermission{User: "u", Vhost: "v", Exchange: "amq.topic", Write: "^{username}", Read: ""})
	b = AppendMQTTLimits(b, mqttstate.Limits{Retained: 1 << 20, Sessions: 1 << 20, Queues: 1 << 20})
	return AppendPutMembers(AppendRaiseFormatLevel(appendSampleDevices(b, "v"), 1), sampleMembers(7))
}

func sampleEnd(t testing.TB) []byte {
	d := driver{t: t}
	b := d.must(AppendUnbind(nil, &Binding{Vhost: "v", Source: "amq.topic", Destination: "x", ToExchange: true, RoutingKey: "a.*.#"}))
	b = AppendDeleteQueue(b, "v", "q", 7)
	b = AppendDeleteSharedQueue(b, &Queue{ID: 8, Vhost: "v", Name: "r"})
	b = AppendDeleteExchange(b, "v", "x", true)
	b = appendDeleteVolatile(b, "b", 10)
	b = AppendDeleteOwned(b, "c")
	b = AppendDeleteTransient(b)
	b = AppendDeleteRevision(b, parameters.Parameter{Vhost: "v", Component: "shovel", Name: "s"}, 1)
	b = AppendWithdrawBroker(AppendAssignLink(b, linkstate.LinkID{Vhost: "v", Kind: linkstate.QueueLink, Name: "r", Upstream: "up"}, 1, "", false), "b", false)
	b = AppendPutParameter(AppendDeleteLimit(b, LimitOf{Name: "v"}, MaxQueues), parameters.Parameter{Name: "g"})
	b = AppendDeleteTopicPermission(b, "u", "v", "", true)
	b = AppendDeletePermission(AppendDeletePolicy(b, "v", "p", false), "u", "v")
	b = AppendDeleteUser(b, "u")
	b = AppendDeleteVhost(b, "v")
	return b
}

func FuzzApply(f *testing.F) {
	f.Add(AppendBatch(nil, 1))
	f.Add(AppendSubmission(AppendBatch(nil, 1), 1, 1, sampleOps(f)))
	f.Add(AppendSubmission(AppendSubmission(AppendBatch(nil, 1), 1, 1, sampleOps(f)), 2, 1, sampleEnd(f)))
	f.Fuzz(func(t *testing.T, payload []byte) {
		d := newDriver(t)
		d.apply(sampleOps(t))
		var before, after bytes.Buffer
		testsupport.Must(t, d.state.Checkpoint(&before))
		var fx Effects
		if err := d.state.Apply(10, payload, &fx); err != nil {
			if !errors.Is(err, errMalformed) {
				t.Fatalf("Apply returned %v, want nil or ErrMalformed", err)
			}
			if err := d.state.Checkpoint(&after); err != nil || !bytes.Equal(before.Bytes(), after.Bytes()) {
				t.Fatalf("a malformed batch changed the state (%v)", err)
			}
			return
		}
		d.restart()
	})
}

func FuzzRestore(f *testing.F) {
	for _, ops := range [][]byte{nil, sampleOps(f), append(sampleOps(f), sampleEnd(f)...)} {
		d := newDriver(f)
		d.apply(ops)
		var b bytes.Buffer
		testsupport.Must(f, d.state.Checkpoint(&b))
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Restore(bytes.NewReader(b))
		if err != nil {
			if !errors.Is(err, errMalformed) {
				t.Fatalf("Restore returned %v, want nil or ErrMalformed", err)
			}
			return
		}
		d := driver{t: t, state: s}
		d.restart()
	})
}

// FuzzTopic compares the trie with the naive matcher.
func FuzzTopic(f *testing.F) {
	f.Add("a.*.#", "#.b", "a.x.b")
	f.Add("#.*.#", ".", "..")
	f.Fuzz(func(t *testing.T, one, two, key string) {
		if len(one) > objects.MaxName || len(two) > objects.MaxName || len(key) > objects.MaxName {
			return
		}
		d := newDriver(t)
		for i, pattern := range []string{one, two} {
			name := []string{"q0", "q1"}[i]
			d.queue(name)
			d.do(d.bind(Binding{Vhost: "/", Source: "amq.topic", Destination: name, RoutingKey: pattern}))
		}
		want := 0
		for _, pattern := range []string{one, two} {
			if naiveTopic(words(pattern), words(key)) {
				want++
			}
		}
		if got := d.route("amq.topic", key, nil); len(got) != want {
			t.Fatalf("with the patterns %q and %q, key %q is routed to %v, want %d queues", one, two, key, got, want)
		}
	})
}

func TestTruncatedBatchIsRefused(t *testing.T) {
	whole := AppendSubmission(AppendBatch(nil, 1), 1, 1, append(sampleOps(t), sampleEnd(t)...))
	for n := 1; n < len(whole); n++ {
		if err := New().Apply(1, whole[:n], new(Effects)); err == nil && n != 9 { // The first 9 bytes are a valid empty batch.
			t.Errorf("the first %d of %d bytes are accepted as a batch, want an error", n, len(whole))
		}
	}
	if err := New().Apply(1, nil, new(Effects)); err != nil {
		t.Errorf("an empty entry: %v, want no error", err)
	}
}

func TestCorruptLengthsCauseNoLargeAllocations(t *testing.T) {
	huge := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}
	batch := AppendBatch(nil, 1)
	head := append([]byte(checkpointMagic), checkpointVersion, 1)
	inputs := [][]byte{
		append(append([]byte{}, batch...), append([]byte{1, 1}, huge...)...),
		AppendSubmission(batch, 1, 1, append([]byte{byte(opDeleteUser)}, huge...)),
		AppendSubmission(batch, 1, 1, append([]byte{byte(opPutUser), 1, 'u', 0}, huge...)),
		append(head, append([]byte{byte(opBind)}, huge...)...),
		append(head, byte(opBind), 0xff, 0xff, 0xff, 0x07), // a length just below the limit
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i, b := range inputs {
		if i < 3 {
			if err := New().Apply(1, b, new(Effects)); !errors.Is(err, errMalformed) {
				t.Errorf("Apply of input %d: %v, want ErrMalformed", i, err)
			}
		} else if _, err := Restore(bytes.NewReader(b)); !errors.Is(err, errMalformed) {
			t.Errorf("Restore of input %d: %v, want ErrMalformed", i, err)
		}
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 4<<20 {
		t.Errorf("%d bytes were allocated, want at most 4 MiB", used)
	}
}
