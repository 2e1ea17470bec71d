package queue

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The tests follow the README of noxdafox/rabbitmq-message-deduplication (June 2026), and the page
// "Message deduplication" of LavinMQ 2.

// withHeaders appends the enqueue of a message that has the given headers.
func withHeaders(ops []byte, headers amqp.Table, to ...entry.QueueID) []byte {
	properties := amqp.Properties{Headers: headers}
	content := (&entry.Content{Properties: properties.Append(nil)}).Append(nil)
	return append(AppendEnqueue(ops, to, len(content)), content...)
}

func withKey(ops []byte, key any, to ...entry.QueueID) []byte {
	return withHeaders(ops, amqp.Table{"k": key}, to...)
}

func deduplicating(size uint32, ttl time.Duration) Settings {
	return Settings{Deduplication: Deduplication{Header: "k", Size: size, TTL: ttl}}
}

func through(exchange string, size uint32, queues ...entry.QueueID) []byte {
	return AppendDeduplicated(nil, []DeduplicatingExchange{{exchange, Deduplication{Header: "k", Size: size}, queues}})
}

// expectDuplicateIn applies a publish, and checks which queues ignore it.
func (s *side) expectDuplicateIn(t *testing.T, what string, ops []byte, want ...entry.QueueID) {
	t.Helper()
	fx := s.apply(1, ops)
	if !slices.Equal(fx.Deduplicated, want) || hasFailure(fx.Results[0].Ops) {
		t.Errorf("%s is a duplicate in the queues %v with the results %v, want %v and no failures", what, fx.Deduplicated, fx.Results[0].Ops, want)
	}
}

func TestWhichValuesAreTheSameKey(t *testing.T) {
	for _, c := range []struct {
		first, second any
		same          bool
	}{
		{"a", "a", true}, {"a", []byte("a"), true}, {int8(7), int64(7), true}, {1.5, 1.5, true},
		{"a", "b", false}, {"7", int32(7), false}, {"\x01", true, false}, {"", "", false}, {nil, nil, false},
	} {
		fx := sideWith(deduplicating(9, 0)).apply(1, withKey(withKey(nil, c.first, 1), c.second, 1))
		if same := len(fx.Deduplicated) == 1; same != c.same {
			t.Errorf("%#v and %#v are the same key: %v, want %v", c.first, c.second, same, c.same)
		}
	}
}

func TestRepeatsOnPurposeAreNoDuplicates(t *testing.T) {
	for _, size := range []uint32{0, 9} {
		s := sideWith(deduplicating(size, 0))
		s.expectDuplicateIn(t, "the first message", withKey(nil, "a", 1))
		s.expectDuplicateIn(t, "a dead letter", withKey(AppendDeadLetter(nil, Death{7, 1, 1}, 0), "a", 1))
		s.expectDuplicateIn(t, "a former dead letter", withHeaders(nil, amqp.Table{"k": "a", "x-death": []any{}}, 1))
		s.expectDuplicateIn(t, "a moved message", withKey(AppendProducerSequence(nil, "/", MoveUser, []byte("p"), 1), "a", 1))
		s.expectDuplicateIn(t, "a restored message", withKey(AppendRestored(nil, new(Backlogged)), "a", 1))
		s.apply(1, AppendSettle(nil, 1, []entry.Range{{First: 1, Last: 4}}))
		s.expectDuplicateIn(t, "a publish", withKey(AppendProducerSequence(nil, "/", "guest", []byte("p"), 1), "a", 1), 1)
	}
}

func TestADelayedMessageHoldsItsKey(t *testing.T) {
	s, later := sideWith(deduplicating(0, 0)), slices.Clip(AppendDelay(nil, Delay{For: time.Second}))
	s.apply(1, withKey(withKey(later, "a", 1), "ready", 1))
	s.changeLeader()
	s.expectDuplicateIn(t, "a publish before the due time", withKey(later, "a", 1), 1)
	s.apply(2*time.Second, AppendDue(nil, 1, 1))
	s.changeLeader()
	s.expectDuplicateIn(t, "a publish after the due time", withKey(nil, "a", 1), 1)
	s.apply(1, AppendSettle(nil, 1, one(2)))
	s.expectDuplicateIn(t, "a publish after the ack", withKey(later, "a", 1))
	s.apply(1, AppendPurge(nil, 1, maxDelayedID, nil))
	s.expectDuplicateIn(t, "a publish after a purge", withKey(nil, "a", 1))
}

func TestAMessageThatWillNeverBeDeliveredHoldsNoKey(t *testing.T) {
	for name, end := range map[string][]byte{"died": AppendDie(nil, 1, Rejected, 7, 1, one(1)), "was dropped": AppendDrop(nil, 1, one(1))} {
		s := sideWith(deduplicating(0, 0))
		s.apply(1, withKey(nil, "a", 1))
		s.expectDuplicateIn(t, "a publish after the message "+name, withKey(end, "a", 1))
		s.apply(1, AppendSettle(nil, 1, one(1)))
		s.expectDuplicateIn(t, "the next publish", withKey(nil, "a", 1), 1)
	}
}

func TestAnExpiredMessageHoldsNoKey(t *testing.T) {
	settings := deduplicating(0, 0)
	settings.Expires, settings.MessageTTL = true, time.Minute
	s := sideWith(settings)
	content := (&entry.Content{Properties: (&amqp.Properties{Headers: amqp.Table{"k": "a"}}).Append(nil)}).Append(nil)
	expiring := append(AppendEnqueueExpiring(nil, time.Second, []entry.QueueID{1}, len(content)), content...)
	s.apply(time.Hour, nil)
	s.expectDuplicateIn(t, "a publish in the same entry", withKey(withKey(nil, "head", 1), "head", 1), 1)
	for range 3 {
		s.expectDuplicateIn(t, "a publish after the expiry", expiring)
		s.changeLeader()
		s.expectDuplicateIn(t, "a publish before the expiry", expiring, 1)
		s.apply(time.Duration(s.m.current.now)+time.Second, nil)
	}
}

func TestAMessageHoldsItsKeyWhileItPausesForARetry(t *testing.T) {
	settings := deduplicating(0, 0)
	settings.GroupHeader, settings.Retry = "k", Retry{AfterFailure: true, Min: time.Second, Max: time.Second}
	s := sideWith(settings)
	s.apply(1, AppendRequeue(withKey(nil, "a", 1), 1, one(1)))
	s.changeLeader()
	if info, _ := s.m.Queue(1); info.Delayed != 1 {
		t.Fatalf("%d messages pause, want 1", info.Delayed)
	}
	s.expectDuplicateIn(t, "a publish during the pause", withKey(nil, "a", 1), 1)
	s.apply(2*time.Second, AppendDue(nil, 1, 1))
	s.expectDuplicateIn(t, "a publish after the pause", withKey(nil, "a", 1), 1)
	s.expectDuplicateIn(t, "a publish after the ack", withKey(AppendSettle(nil, 1, one(1)), "a", 1))
}

func TestAFullQueueConfirmsADuplicateAndForgetsARefusedKey(t *testing.T) {
	for _, size := range []uint32{0, 9} {
		full := deduplicating(size, 0)
		full.LimitsLength, full.MaxLength, full.Overflow = true, 1, RejectPublishDLX
		s := sideWith(full)
		s.apply(1, withKey(withKey(nil, "a", 1), "refused", 1))
		s.expectDuplicateIn(t, "a publish", withKey(nil, "a", 1), 1)
		s.expectDuplicateIn(t, "a producer's publish", withKey(AppendProducerSequence(nil, "/", "guest", []byte("p"), 1), "a", 1), 1)
		if fx := s.apply(1, withKey(nil, "refused", 1)); len(fx.Deduplicated) > 0 {
			t.Errorf("BROKEN PROMISE: size %d: the retry of a refused message is a duplicate", size)
		}
	}
}

func TestAnExchangeDeduplicatesOnlyForTheQueuesBehindIt(t *testing.T) {
	s := sideWith(Settings{}, Settings{})
	s.expectDuplicateIn(t, "the first message", withKey(through("x", 9, 2), "a", 1, 2))
	s.expectDuplicateIn(t, "the second message", withKey(through("x", 9, 2), "a", 1, 2), 2)
	s.expectDuplicateIn(t, "a message through another exchange", withKey(through("y", 9), "a", 1, 2))
	s.expectDuplicateIn(t, "a message after one through the exchange", withKey(withKey(through("x", 9), "b", 2), "a", 2))
}

func TestAResultTellsOfAKeyThatAllQueuesKnow(t *testing.T) {
	s := sideWith(deduplicating(9, 0), deduplicating(9, 0))
	numbered := func(n uint64) []byte { return AppendProducerSequence(nil, "/", "guest", []byte("p"), n) }
	for _, c := range []struct {
		what string
		ops  []byte
		want bool
	}{
		{"a new key", withKey(numbered(1), "a", 1), false},
		{"the producer's own retry", withKey(numbered(1), "a", 1), false},
		{"another publish with the key", withKey(numbered(2), "a", 1), true},
		{"a key that is new to one queue", withKey(nil, "a", 1, 2), false},
		{"a key that both queues know", withKey(nil, "a", 1, 2), true},
		{"a known key for a queue and a deleted one", withKey(nil, "a", 1, 3), true},
	} {
		results := s.apply(1, c.ops).Results[0].Ops
		if got := len(results) == 1 && results[0].IsDuplicate(); got != c.want || hasFailure(results) {
			t.Errorf("%s has the results %v, want a duplicate: %v", c.what, results, c.want)
		}
	}
}

func TestTheKeysOfAQueueAreBounded(t *testing.T) {
	s := sideWith(Settings{})
	for i := range maxWindows + 1 {
		s.apply(1, withKey(through(fmt.Sprint(i), 9), "a", 1))
	}
	s.changeLeader()
	s.expectDuplicateIn(t, "a key of the second window", withKey(through("1", 9), "a", 1), 1)
	s.expectDuplicateIn(t, "a key of the first window", withKey(through("0", 9), "a", 1))
	s.m.queues.find(1).keys.windowed = MaxKeys // A million real keys would take too long.
	s.expectDuplicateIn(t, "a new key", withKey(through("0", 9), "b", 1))
	s.expectDuplicateIn(t, "the key that made room", withKey(through("2", 9), "a", 1))
}

func TestKeysAgeInABackup(t *testing.T) {
	s := SeenKeys{Keys: []SeenKey{{KeyHash{1}, 0}, {KeyHash{2}, time.Second}, {KeyHash{3}, 3 * time.Second}}}
	s.Age(time.Second)
	if !slices.Equal(s.Keys, []SeenKey{{KeyHash{1}, 0}, {KeyHash{3}, 2 * time.Second}}) {
		t.Errorf("the keys are %v, want the first forever and the third for 2s", s.Keys)
	}
	if _, err := ParseSeenKeys(s.Append(nil)[:20]); err == nil {
		t.Error("truncated keys were accepted, want an error")
	}
}

// keyModel is a simple model of one queue with deduplication, behind an exchange that may
// deduplicate too.
type keyModel struct {
	*side
	t        *testing.T
	random   *rand.Rand
	now      time.Duration
	settings Settings
	queued   map[entry.MessageID]int // the key of each message, or 0 if the queue doesn't know the key
	windows  map[string][]modelKey
}

type modelKey struct {
	key   int
	until time.Duration
}

const modelExchangeSize = 5

func (k *keyModel) knows(exchange string, key int) bool {
	if d := k.settings.Deduplication; exchange == "" && d.whileQueued() {
		for _, held := range k.queued {
			if held == key {
				return true
			}
		}
	}
	return slices.ContainsFunc(k.windows[exchange], func(m modelKey) bool { return m.key == key && m.until > k.now })
}

func (k *keyModel) remember(exchange string, size uint32, key int, ttl time.Duration) {
	if ttl == 0 {
		ttl = time.Hour
	}
	w := append(slices.DeleteFunc(k.windows[exchange], func(m modelKey) bool { return m.key == key }), modelKey{key, k.now + ttl})
	k.windows[exchange] = w[max(len(w)-int(size), 0):]
}

func (k *keyModel) publish() {
	key, own := 1+k.random.IntN(12), k.settings.Deduplication
	headers, ttl, exchangeTTL := amqp.Table{"k": int32(key)}, own.TTL, time.Duration(0)
	if k.random.IntN(4) == 0 {
		ttl = time.Duration(1+k.random.IntN(30)) * time.Millisecond
		headers[keyTTLHeader], exchangeTTL = ttl.Milliseconds(), ttl
	}
	var ops []byte
	if k.random.IntN(3) == 0 {
		ops = through("x", modelExchangeSize)
	}
	duplicate := k.knows("", key) || (ops != nil && k.knows("x", key))
	before, _ := k.m.Queue(1)
	fx := k.apply(k.now, withHeaders(ops, headers, 1))
	after, _ := k.m.Queue(1)
	if enqueued := after.Messages > before.Messages; enqueued == duplicate || duplicate != (len(fx.Deduplicated) == 1) {
		k.t.Fatalf("BROKEN PROMISE: at %v with %+v, key %d is enqueued: %v, counted: %v; want a duplicate: %v", k.now, own, key, enqueued, fx.Deduplicated, duplicate)
	}
	if duplicate {
		return
	}
	k.queued[after.Last] = 0
	if own.whileQueued() {
		k.queued[after.Last] = key
	} else if own.Size > 0 {
		k.remember("", own.Size, key, ttl)
	}
	if ops != nil {
		k.remember("x", modelExchangeSize, key, exchangeTTL)
	}
}

func (k *keyModel) configure() {
	next := []Settings{{}, deduplicating(0, 0), deduplicating(6, 0), deduplicating(3, 20*time.Millisecond)}[k.random.IntN(4)]
	if before, after := k.settings.Deduplication, next.Deduplication; before != after && (before.Size == 0 || after.Size == 0) {
		k.windows[""] = nil
		for id := range k.queued {
			k.queued[id] = 0
		}
	}
	if ttl := next.Deduplication.TTL; ttl > 0 && k.settings.Deduplication.TTL == 0 {
		for i, key := range k.windows[""] {
			k.windows[""][i].until = min(key.until, k.now+ttl)
		}
	}
	k.apply(k.now, AppendShortenKeys(AppendConfigure(nil, 1, next), 1, k.settings.Deduplication, next.Deduplication))
	k.settings = next
}

// transfer takes the queue to a new group by a relocation or by a backup. The messages stay behind.
func (k *keyModel) transfer() {
	ops, _ := k.m.AppendAdopt(nil, 1, 99)
	if k.random.IntN(2) == 0 {
		ops = k.m.AppendWindows(ops, 1, 99, int64(k.now))
	} else {
		for backlog, part := k.m.Snapshot().Backlog(int64(k.now), nil), new(SeenKeys); backlog.NextKeys(part); {
			read, err := ParseSeenKeys(part.Append(nil))
			must(err)
			ops = AppendRemember(ops, &read, 0)
		}
	}
	k.side = newSide()
	k.apply(k.now, ops)
	clear(k.queued)
	for exchange, w := range k.windows {
		w = slices.DeleteFunc(w, func(m modelKey) bool { return m.until <= k.now })
		size := int(k.settings.Deduplication.Size)
		if exchange == "" {
			w = w[max(len(w)-size, 0):]
		}
		k.windows[exchange] = w
	}
}

// restart continues from a checkpoint that is written after the machine has changed again.
func (k *keyModel) restart() {
	snapshot := k.m.Snapshot()
	k.apply(k.now, AppendPurge(withKey(through("x", 1), "later", 1), 1, maxMessage, nil))
	var b bytes.Buffer
	must(snapshot.Checkpoint(&b))
	m, err := Restore(&b)
	must(err)
	k.m, k.d = m, NewDispatcher(m)
}

func (k *keyModel) step() {
	k.now += time.Duration(k.random.IntN(3)) * time.Millisecond
	info, _ := k.m.Queue(1)
	recent := info.Last - min(info.Last, entry.MessageID(k.random.IntN(6)))
	switch n := k.random.IntN(100); {
	case n < 5:
		k.apply(k.now, appendSweep(nil, 1, n, 0))
	case n < 65:
		k.publish()
	case n < 85:
		k.apply(k.now, AppendSettle(nil, 1, one(recent)))
		delete(k.queued, recent)
	case n < 89:
		k.apply(k.now, AppendRequeue(nil, 1, one(recent)))
	case n < 91:
		k.apply(k.now, AppendPurge(nil, 1, info.Last, nil))
		clear(k.queued)
	case n < 94:
		k.configure()
	case n < 96:
		k.transfer()
	default:
		k.restart()
	}
}

func TestDeduplicationAgreesWithItsModel(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			k := &keyModel{
				side: sideWith(Settings{}), t: t, random: rand.New(rand.NewPCG(seed, 0)), now: time.Millisecond,
				queued: map[entry.MessageID]int{}, windows: map[string][]modelKey{},
			}
			for range 1000 {
				k.step()
			}
		})
	}
}
