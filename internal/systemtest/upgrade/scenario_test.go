package upgrade

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
)

const (
	// shortTTL is a TTL in milliseconds. Messages with this TTL must expire after the brokers that write
	// a data set have exited, but before other brokers open that data set.
	shortTTL = 45_000
	longTTL  = 3_600_000
	// longestTTL is the highest expiration that a message can have, in milliseconds.
	longestTTL = 1<<32 - 1
)

// fill exercises every feature that a broker stores on disk. The argument names one run of the
// brokers, and is the prefix of all object names. The first run's data ends up in checkpoints, and
// the data of later runs stays in the log.
func (w *writer) fill(life string) {
	w.t.Helper()
	w.properties(life + ".properties")
	w.priorities(life + ".priorities")
	w.deadLetters(life)
	w.lengths(life)
	w.consumers(life)
	w.routes(life)
	w.furtherKeys(life)
	w.users(life)
	w.importedUsers(life)
	w.producers(life)
	w.settings(life)
	w.policies(life)
	w.moved(life + ".moved")
	w.restored(life + ".restored")
	w.set("/api/policies/%2F/"+life+"-unlimited", object{
		"pattern": "^nothing$", "apply-to": "queues", "definition": object{"delivery-limit": -1, "target-group-size": 3},
	})
	w.keys(life)
	w.orderKeys(life + ".ordered")
	w.history(life + ".history")
	w.hashes(life)
	w.links(life)
	w.migrate(life)
	w.streams(life)
	w.sections(life)
	w.sessions(life)
	w.retained(life)
	w.lookalikes(life)
	w.deleteDevices(life)
	w.withdrawRetained(life)
	w.keptLetter(life)
	w.deliveredLetter(life)
	w.restoredGap(life)
	w.failedRestore(life + ".unrestored")
	w.storedQueues(life)
	w.routedProducer(life)
	w.sharedEntry(life + ".thinned")
	w.lateAck(life + ".acked-late")
	w.dependentAck(life + ".passed-on")
	if !w.manifest.Backup {
		w.events(life)
		w.traces(life)
		w.origins(life)
		w.checksums(life)
		w.position(life)
		w.orphanedWill(life)
		w.restoredSession(life)
	}
	delayed, retried := w.delays(life+".long", longTTL)
	w.move(delayed)
	w.move(retried)
	// These come last, because no short TTL or delay may end before the brokers exit.
	w.outlived = time.Now().Add(shortTTL * time.Millisecond)
	w.delays(life+".short", shortTTL)
	if !w.manifest.Backup { // A restore restarts the rest of a TTL, and a backup has no wills.
		w.expirations(life)
		w.wills(life)
	}
}

// goOn uses the objects that an earlier run created.
func (w *writer) goOn() {
	w.t.Helper()
	for _, q := range slices.Clone(w.queues) {
		_, full := q.arguments["x-overflow"]
		if q.maxLength() == 0 && !full && !q.expiring {
			w.publish("", q.name, amqp091.Publishing{Body: []byte("one more"), Priority: 2}, q)
		}
	}
	for _, s := range w.manifest.Streams {
		s.goOn(w.streamClient())
	}
}

// declare declares a durable queue. The last argument, if not nil, is its dead-letter queue.
func (w *writer) declare(vhost, name string, a arguments, letters *queue) *queue {
	w.t.Helper()
	if letters != nil {
		a["x-dead-letter-exchange"], a["x-dead-letter-routing-key"] = "", letters.name
	}
	_, err := w.channel(vhost).QueueDeclare(name, true, false, false, false, a.table())
	must(w.t, err)
	q := &queue{vhost: vhost, name: name, arguments: a, letters: letters}
	w.queues = append(w.queues, q)
	return q
}

// declareApart declares a durable queue in the vhost / that the model leaves out. Its own check compares it.
func (w *writer) declareApart(name string, arguments amqp091.Table) {
	w.t.Helper()
	_, err := w.channel("/").QueueDeclare(name, true, false, false, false, arguments)
	must(w.t, err)
}

// send publishes one message, and expects a confirm.
func (w *writer) send(vhost, exchange, key string, p amqp091.Publishing) {
	w.t.Helper()
	if !publish(w.t, w.channel(vhost), exchange, key, p) {
		w.t.Fatalf("publish to %q with the key %q was nacked, want a confirm", exchange, key)
	}
}

// publish publishes one message, and adds it to the model of each of the given queues.
func (w *writer) publish(exchange, key string, p amqp091.Publishing, to ...*queue) {
	w.t.Helper()
	w.send(to[0].vhost, exchange, key, p)
	now := time.Now()
	for _, q := range to {
		q.put(&stored{Publishing: p, exchange: exchange, key: key}, now)
	}
}

func (w *writer) publishSome(q *queue, n int) {
	w.t.Helper()
	for i := range n {
		w.publish("", q.name, amqp091.Publishing{Body: fmt.Appendf(nil, "%s %d", q.name, i+1)}, q)
	}
}

// ack acks the first n messages of a queue. It uses a transaction, because the reply to the commit
// proves that the messages are gone.
func (w *writer) ack(q *queue, n int) {
	w.t.Helper()
	ch := connect(w.t, w.channelAddress(), q.vhost)
	must(w.t, ch.Tx())
	var last amqp091.Delivery
	for range n {
		last = get(w.t, ch, q.name)
	}
	must(w.t, last.Ack(true))
	must(w.t, ch.TxCommit())
	q.messages, q.consumed = q.messages[n:], true
}

func (w *writer) channelAddress() string {
	w.turn++
	return fmt.Sprintf("127.0.0.1:%d", w.brokers.Brokers[w.running[w.turn%len(w.running)]].Config.AMQPPort)
}

// hold leaves the first n messages of a queue unacked until the broker exits. It takes the first
// message with basic.get and the others with a consumer.
func (w *writer) hold(q *queue, n int) {
	w.t.Helper()
	holder := w.running[len(w.running)-1]
	ch := connect(w.t, fmt.Sprintf("127.0.0.1:%d", w.brokers.Brokers[holder].Config.AMQPPort), q.vhost)
	var held []amqp091.Delivery
	held = append(held, get(w.t, ch, q.name))
	must(w.t, ch.Qos(n-1, 0, false))
	deliveries, err := ch.Consume(q.name, "holder", false, false, false, false, nil)
	must(w.t, err)
	for range n - 1 {
		held = append(held, <-deliveries)
	}
	if len(w.running) > 1 { // In a cluster, the consumer may get more messages before its broker has stopped.
		must(w.t, ch.Cancel("holder", false))
	}
	q.consumed = true
	for i, d := range held {
		if !bytes.Equal(d.Body, q.messages[i].Body) {
			w.t.Fatalf("delivery %d from %s is %q, want %q", i, q.name, d.Body, q.messages[i].Body)
		}
		q.messages[i].held, q.messages[i].holder = true, holder
	}
}

func (w *writer) properties(name string) {
	q := w.declare("/", name, arguments{}, nil)
	at := time.Date(2024, 2, 29, 23, 59, 59, 0, time.UTC)
	w.publish("", q.name, amqp091.Publishing{
		ContentType: "text/plain", ContentEncoding: "identity", DeliveryMode: 2, Priority: 9, CorrelationId: "correlated",
		ReplyTo: "answers", MessageId: "message-1", Timestamp: at, Type: "kind", UserId: "guest", AppId: "writer",
		Body: []byte("all properties"),
		Headers: amqp091.Table{
			"bool": true, "byte": byte(200), "int8": int8(-8), "int16": int16(-1600), "int32": int32(-320000), "int64": int64(-1 << 40),
			"uint16": uint16(60000), "uint32": uint32(1 << 31), "float32": float32(1.5), "float64": 2.25, "string": "text äöü", "empty": "",
			"bytes": []byte{0, 1, 255}, "decimal": amqp091.Decimal{Scale: 2, Value: 12345}, "time": at, "void": nil,
			"array": []any{int32(1), "two", []any{true}, amqp091.Table{"deep": int64(3)}}, "table": amqp091.Table{"inner": amqp091.Table{"x": "y"}},
		},
	}, q)
	w.publish("", q.name, amqp091.Publishing{}, q) // An empty body.
	var large []byte
	for i := range 40_000 { // More than two frames.
		large = fmt.Appendf(large, "%07d\n", i/64)
	}
	w.publish("", q.name, amqp091.Publishing{Body: large, DeliveryMode: 1}, q)
	w.publish("", q.name, amqp091.Publishing{Body: []byte{0, 255, 0xce, 0}}, q)
}

func (w *writer) priorities(name string) {
	q := w.declare("/", name, arguments{"x-max-priority": 5}, nil)
	for i, priority := range []uint8{0, 3, 5, 1, 3, 9, 0} {
		w.publish("", q.name, amqp091.Publishing{Priority: priority, Body: fmt.Appendf(nil, "%d of priority %d", i, priority)}, q)
	}
	w.ack(q, 1)
	w.hold(q, 2)
}

// deadLetters dead-letters some messages by rejecting them in two successive queues, and others by
// requeuing them too often.
func (w *writer) deadLetters(life string) {
	last := w.declare("/", life+".rejected-twice", arguments{}, nil)
	once := w.declare("/", life+".rejected", arguments{"x-queue-type": "quorum"}, last)
	q := w.declare("/", life+".rejecting", arguments{"x-queue-type": "classic"}, once)
	w.publish("", q.name, amqp091.Publishing{Body: []byte("dies twice"), Headers: amqp091.Table{"own": "header"}}, q)
	w.publish("", q.name, amqp091.Publishing{Body: []byte("dies once")}, q)
	w.publish("", q.name, amqp091.Publishing{Body: []byte("lives")}, q)
	w.reject(q, "rejected", 2)
	w.reject(once, "rejected", 1)

	letters := w.declare("/", life+".returned-too-often", arguments{}, nil)
	limited := w.declare("/", life+".returning", arguments{"x-queue-type": "quorum", "x-delivery-limit": 20}, letters)
	w.publishSome(limited, 3)
	w.giveBack(limited, 20)
	limited.messages[0].returns, limited.messages[0].redelivered = 20, true
	awaitReady(w.t, w.channel("/"), limited.name, 3) // Another connection's get could overtake the last nack.
	w.giveBack(limited, 1)
	limited.die(0, "delivery_limit", time.Now())
	awaitReady(w.t, w.channel("/"), letters.name, len(letters.messages))
	w.giveBack(limited, 2)
	limited.messages[0].returns, limited.messages[0].redelivered = 2, true
}

// reject dead-letters the first n messages of a queue.
func (w *writer) reject(q *queue, reason string, n int) {
	w.t.Helper()
	ch := connect(w.t, w.channelAddress(), q.vhost)
	for range n {
		must(w.t, get(w.t, ch, q.name).Reject(false))
		q.die(0, reason, time.Now())
	}
	q.consumed = true
	awaitReady(w.t, ch, q.letters.name, len(q.letters.messages))
}

// giveBack gets and requeues the first message of a queue the given number of times.
func (w *writer) giveBack(q *queue, times int) {
	w.t.Helper()
	ch := connect(w.t, w.channelAddress(), q.vhost)
	for range times {
		must(w.t, get(w.t, ch, q.name).Nack(false, true))
	}
	q.consumed = true
}

func (w *writer) lengths(life string) {
	letters := w.declare("/", life+".too-many", arguments{}, nil)
	q := w.declare("/", life+".shortened", arguments{"x-max-length": 3}, letters)
	w.publishSome(q, 5)
	awaitReady(w.t, w.channel("/"), letters.name, 2)

	full := w.declare("/", life+".full", arguments{"x-max-length-bytes": 100, "x-overflow": "reject-publish"}, nil)
	w.publish("", full.name, amqp091.Publishing{Body: bytes.Repeat([]byte("x"), 100)}, full)
	if publish(w.t, w.channel("/"), "", full.name, amqp091.Publishing{Body: []byte("too much")}) {
		w.t.Fatalf("the full queue %s accepted a message", full.name)
	}
}

// producers publishes with idempotent producers. Two of the producers have the same name but belong
// to different users.
func (w *writer) producers(life string) {
	q, name := w.declare("/", life+".produced", arguments{}, nil), life+"-producer"
	p := producer{Vhost: q.vhost, Queue: q.name, Name: name, Had: []int64{3, 1, 2, 5, 70, 200}, New: []int64{4, 71, 201}}
	far := producer{Vhost: q.vhost, Queue: q.name, Name: name + "-far", Had: []int64{20_000}, New: []int64{19_999}, TooOld: []int64{1}}
	namesake := producer{User: life + "-root", Vhost: q.vhost, Queue: q.name, Name: name, Had: []int64{1, 4}, New: []int64{2}}
	for _, one := range []producer{p, far, namesake} {
		ch := one.connect(w.t, &w.manifest, w.channelAddress())
		for _, sequence := range one.Had {
			if !publish(w.t, ch, "", q.name, one.numbered(sequence)) {
				w.t.Fatalf("sequence %d of %s was nacked, want a confirm", sequence, one.Name)
			}
			q.put(&stored{Publishing: one.numbered(sequence), key: q.name}, time.Now())
		}
		w.manifest.Producers = append(w.manifest.Producers, one)
	}
}

// connect returns a channel of the producer's user, in confirm mode.
func (p producer) connect(t *testing.T, m *manifest, address string) *amqp091.Channel {
	t.Helper()
	u := m.user(cmp.Or(p.User, "guest"))
	ch := connectAs(t, address, p.Vhost, u.Name, u.Password)
	must(t, ch.Confirm(false))
	return ch
}

func (p producer) numbered(sequence int64) amqp091.Publishing {
	return amqp091.Publishing{
		Headers: amqp091.Table{"x-producer": p.Name, "x-producer-sequence": sequence},
		Body:    fmt.Appendf(nil, "%d of %s", sequence, p.Name),
	}
}

func (w *writer) consumers(life string) {
	// The locator argument prevents the cluster from relocating the queue to another group. If the
	// queue were relocated, its consumer would hold more messages than the model expects.
	locators := map[string]string{"classic": "x-queue-master-locator", "quorum": "x-queue-leader-locator"}
	for _, kind := range []string{"classic", "quorum"} {
		q := w.declare("/", life+".consumed."+kind, arguments{"x-queue-type": kind, locators[kind]: "client-local"}, nil)
		w.publishSome(q, 8)
		w.ack(q, 2)
		w.hold(q, 3)
	}
	single := w.declare("/", life+".single", arguments{"x-single-active-consumer": true}, nil)
	w.publishSome(single, 3)
	unused := w.declare("/", life+".unused", arguments{"x-expires": longestTTL}, nil)
	w.publishSome(unused, 1)

	gone := life + ".transient"
	_, err := w.channel("/").QueueDeclare(gone, false, false, false, false, nil)
	must(w.t, err)
	w.manifest.Gone = append(w.manifest.Gone, gone)
}

// routes declares exchanges of all kinds, bound to queues and to one another.
func (w *writer) routes(life string) {
	name := func(kind string) string { return life + "." + kind }
	a, b := w.declare("/", name("routed.a"), arguments{}, nil), w.declare("/", name("routed.b"), arguments{}, nil)
	ch := w.channel("/")
	for _, x := range []exchange{
		{Name: name("rest"), Kind: "fanout", Internal: true, Arguments: arguments{}},
		{Name: name("direct"), Kind: "direct", Arguments: arguments{"alternate-exchange": name("rest")}},
		{Name: name("fanout"), Kind: "fanout", Arguments: arguments{}},
		{Name: name("topic"), Kind: "topic", Arguments: arguments{}},
		{Name: name("headers"), Kind: "headers", Arguments: arguments{}},
	} {
		x.Vhost = "/"
		must(w.t, ch.ExchangeDeclare(x.Name, x.Kind, true, false, x.Internal, false, x.Arguments.table()))
		w.manifest.Exchanges = append(w.manifest.Exchanges, x)
	}
	for _, bound := range []struct {
		queue         *queue
		exchange, key string
		arguments     amqp091.Table
	}{
		{a, "direct", "one", nil}, {b, "rest", "", nil}, {a, "fanout", "", nil}, {b, "fanout", "", nil},
		{a, "topic", "*.red.#", nil}, {b, "topic", "#.end", nil},
		{a, "headers", "", amqp091.Table{"x-match": "all", "colour": "red", "size": "big"}},
		{b, "headers", "", amqp091.Table{"x-match": "any", "colour": "blue", "size": "big", "n": int32(1)}},
	} {
		must(w.t, ch.QueueBind(bound.queue.name, bound.key, name(bound.exchange), false, bound.arguments))
	}
	must(w.t, ch.ExchangeBind(name("topic"), "onward.red", name("direct"), false, nil))
	red, big := map[string]string{"colour": "red"}, map[string]string{"size": "big", "colour": "red"}
	for _, r := range []struct {
		exchange, key string
		headers       map[string]string
		to            []*queue
	}{
		{"direct", "one", nil, []*queue{a}},
		{"direct", "other", nil, []*queue{b}}, // routed through the alternate exchange
		{"direct", "onward.red", nil, []*queue{a}},
		{"fanout", "any", nil, []*queue{a, b}},
		{"topic", "x.red.y.end", nil, []*queue{a, b}},
		{"topic", "red.end", nil, []*queue{b}},
		{"topic", "red", nil, nil},
		{"headers", "", red, nil},
		{"headers", "", big, []*queue{a, b}},
		{"headers", "", map[string]string{"colour": "blue"}, []*queue{b}},
	} {
		to := []string{}
		for _, q := range r.to {
			to = append(to, q.name)
		}
		one := route{Vhost: "/", Exchange: name(r.exchange), Key: r.key, Headers: r.headers, To: to}
		w.manifest.Routes = append(w.manifest.Routes, one)
		if len(r.to) > 0 {
			w.publish(one.Exchange, one.Key, one.probe(), r.to...)
		}
	}
}

// furtherKeys routes a message by the extra routing keys in its CC and BCC headers. Consumers see
// only the CC header.
func (w *writer) furtherKeys(life string) {
	var to []*queue
	for _, way := range []string{"key", "cc", "bcc"} {
		to = append(to, w.declare("/", life+".by."+way, arguments{}, nil))
	}
	headers := amqp091.Table{"CC": []any{to[1].name}, "BCC": []any{to[2].name}}
	w.publish("", to[0].name, amqp091.Publishing{Headers: headers, Body: []byte("for three")}, to...)
	delete(headers, "BCC") // The expected messages share this table, and must not have a BCC header.
}

// probe returns a message that the exchange routes as r describes.
func (r route) probe() amqp091.Publishing {
	p := amqp091.Publishing{Body: fmt.Appendf(nil, "by %s with %q", r.Exchange, r.Key)}
	if len(r.Headers) > 0 {
		p.Headers = amqp091.Table{}
		for name, value := range r.Headers {
			p.Headers[name] = value
		}
	}
	return p
}

func (w *writer) users(life string) {
	api := w.http(w.running[0])
	vhost := life + "/shop"
	call(w.t, "PUT", api, "/api/vhosts/"+url.PathEscape(vhost), struct{}{}, nil)
	all := permission{".*", ".*", ".*"}
	own := permission{"^" + life, "^" + life, ".*"}
	for _, u := range []user{
		{"guest", "guest", []string{"administrator"}, map[string]permission{"/": all, vhost: all}},
		{life + "-root", "a secret", []string{"administrator"}, map[string]permission{"/": all}},
		{life + "-shop", "pässword", []string{"management", "monitoring"}, map[string]permission{vhost: own, "/": {"", "", "^$"}}},
		{life + "-nobody", "x", []string{}, map[string]permission{}},
	} {
		if u.Name != "guest" {
			call(w.t, "PUT", api, "/api/users/"+u.Name, map[string]any{"password": u.Password, "tags": u.Tags}, nil)
		}
		for vhost, p := range u.Permissions {
			call(w.t, "PUT", api, "/api/permissions/"+url.PathEscape(vhost)+"/"+u.Name, p, nil)
		}
		if known := w.manifest.user(u.Name); known == nil {
			w.manifest.Users = append(w.manifest.Users, u)
		} else {
			maps.Copy(known.Permissions, u.Permissions)
		}
	}
	w.publishSome(w.declare(vhost, life+".orders", arguments{}, nil), 2)
}

// expirations publishes messages with a TTL.
func (w *writer) expirations(life string) {
	for _, ttl := range []struct {
		name string
		ms   int
	}{{"short", shortTTL}, {"long", longTTL}} {
		dead := w.declare("/", life+".expired."+ttl.name, arguments{}, nil)
		q := w.declare("/", life+".ttl."+ttl.name, arguments{"x-message-ttl": ttl.ms}, dead)
		ownDead := w.declare("/", life+".expired.own."+ttl.name, arguments{}, nil)
		own := w.declare("/", life+".expiration."+ttl.name, arguments{}, ownDead)
		for _, one := range []*queue{q, dead, own, ownDead} {
			one.expiring = true
		}
		w.publishSome(q, 3)
		w.publish("", q.name, amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"nowhere"}}, Body: []byte("dies with CC")}, q)
		for i := range 2 {
			w.publish("", own.name, amqp091.Publishing{Expiration: fmt.Sprint(ttl.ms), Body: fmt.Appendf(nil, "own %d", i)}, own)
		}
		if ttl.name == "long" {
			w.publish("", own.name, amqp091.Publishing{Expiration: fmt.Sprint(longestTTL), Body: []byte("longest")}, own)
		} else {
			w.publish("", own.name, amqp091.Publishing{Body: []byte("stays")}, own)
		}
	}
}

// pass publishes and acks at least the given number of MiB. It continues until every broker's log
// has a sealed segment, and therefore an index file for that segment.
func (w *writer) pass(name string, mebibytes int) {
	w.t.Helper()
	q := w.declare("/", name, arguments{}, nil)
	body := make([]byte, 1<<20)
	sealed := func(b *launch.Broker) bool {
		indexes, err := filepath.Glob(filepath.Join(b.Config.DataDir(), "log", "index", "0*"))
		return err == nil && len(indexes) > 0
	}
	for i := 0; i < mebibytes || !every(w.brokers.Brokers, sealed); i++ {
		w.publish("", q.name, amqp091.Publishing{Body: body}, q)
		w.ack(q, 1)
	}
}

func every[T any](list []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(list, func(one T) bool { return !holds(one) })
}
