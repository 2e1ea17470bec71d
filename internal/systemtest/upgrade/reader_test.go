package upgrade

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// reader compares the brokers' content with a manifest, which lists the expected content. The reader
// requeues every message that it reads, and updates its expectations accordingly.
type reader struct {
	t        *testing.T
	manifest *manifest
	cluster
	queues   []queueState
	sessions []*session
	// connections is indexed by broker, and then keyed by vhost.
	connections []map[string]*amqp091.Connection
}

func newReader(t *testing.T, m *manifest, c cluster) *reader {
	r := &reader{t: t, manifest: m}
	for _, q := range m.Queues {
		q.Messages = slices.Clone(q.Messages)
		r.queues = append(r.queues, q)
	}
	for _, s := range m.Devices.Sessions {
		own := *s
		own.Released = slices.Clone(s.Released)
		r.sessions = append(r.sessions, &own)
	}
	r.connect(c)
	return r
}

func (r *reader) connect(c cluster) {
	r.cluster, r.connections = c, nil
	for range c.amqp {
		r.connections = append(r.connections, make(map[string]*amqp091.Connection))
	}
}

// goOn reconnects the reader after the brokers have restarted.
func (r *reader) goOn(c cluster) {
	r.connect(c)
	if len(c.amqp) == 1 {
		return
	}
	// When brokers stop together, the last ones have no majority, so they can't record that their
	// clients hold no messages. Any message may therefore be marked as redelivered after the restart.
	for _, q := range r.queues {
		for i := range q.Messages {
			if m := &q.Messages[i]; m.Redelivered == "no" {
				m.Redelivered = "perhaps"
			}
		}
	}
}

func (r *reader) channel(broker int, vhost string) *amqp091.Channel {
	r.t.Helper()
	connection := r.connections[broker][vhost]
	if connection == nil {
		var err error
		if connection, err = dial(r.amqp[broker], vhost, "guest", "guest"); err != nil {
			r.t.Fatal(err)
		}
		r.t.Cleanup(func() { _ = connection.Close() }) // The broker may be gone.
		r.connections[broker][vhost] = connection
	}
	return open(r.t, connection)
}

func (r *reader) confirming(broker int, vhost string) *amqp091.Channel {
	r.t.Helper()
	ch := r.channel(broker, vhost)
	must(r.t, ch.Confirm(false))
	return ch
}

func (r *reader) queue(vhost, name string) *queueState {
	r.t.Helper()
	i := slices.IndexFunc(r.queues, func(q queueState) bool { return q.Vhost == vhost && q.Name == name })
	if i < 0 {
		r.t.Fatalf("the manifest has no queue %q in vhost %q", name, vhost)
	}
	return &r.queues[i]
}

// compare reads every queue through every broker, because each broker has its own copy.
func (r *reader) compare() {
	r.t.Helper()
	for broker := range r.amqp {
		for i := range r.queues {
			r.read(broker, &r.queues[i])
		}
	}
	if r.t.Failed() {
		r.t.FailNow()
	}
}

// compareProtocols compares the data of the stream protocol, AMQP 1.0 and MQTT, and continues the sessions.
func (r *reader) compareProtocols() {
	r.t.Helper()
	r.compareStreams()
	r.compareGaps()
	r.compareSections()
	r.compareRetained()
	r.compareLogins()
	r.compareTopicKeys()
	r.resumeSessions()
	r.resumeRestored()
}

// compareRecords compares what the brokers remember about earlier changes and messages.
func (r *reader) compareRecords() {
	r.t.Helper()
	r.compareEvents()
	r.compareTraces()
	r.compareOrigins()
}

// read compares one queue's messages, in their order.
func (r *reader) read(broker int, q *queueState) {
	r.t.Helper()
	ch := r.channel(broker, q.Vhost)
	awaitReady(r.t, ch, q.Name, len(q.Messages))
	for i := range q.Messages {
		want := &q.Messages[i]
		got := delivered(get(r.t, ch, q.Name))
		if want.Redelivered == "perhaps" {
			want.Redelivered = got.Redelivered
		}
		if q.isQuorum() { // Releases up to 0.7.0 showed this count only with delayed retry.
			want.Acquired = max(want.Acquired, want.Returns)
		}
		if a, b := asText(r.t, got), asText(r.t, want.withoutProducer()); a != b {
			r.t.Errorf("queue %s in %s, read through broker %d: message %d is\n%s\nwant\n%s", q.Name, q.Vhost, broker+1, i+1, a, b)
		}
		want.Redelivered = "yes"
		if q.isQuorum() || q.retries() {
			want.Returns++
			want.Acquired++
		}
	}
	if d, found, err := ch.Get(q.Name, false); found || err != nil {
		r.t.Errorf("queue %s in %s has the extra message %q (error: %v), want no more", q.Name, q.Vhost, d.Body, err)
	}
	if err := ch.Close(); err != nil { // Closing requeues all messages.
		r.t.Error(err)
	}
}

func asText(t *testing.T, m any) string {
	t.Helper()
	text, err := json.MarshalIndent(m, "", "  ")
	must(t, err)
	return string(text)
}

// declareAgain redeclares all exchanges and queues. A declaration fails if the broker has stored
// different arguments. declareAgain also checks that the queues in manifest.Gone don't exist.
func (r *reader) declareAgain() {
	r.t.Helper()
	for _, x := range r.manifest.Exchanges {
		if err := r.channel(0, x.Vhost).ExchangeDeclare(x.Name, x.Kind, true, false, x.Internal, false, x.Arguments.table()); err != nil {
			r.t.Error(err)
		}
	}
	for _, q := range r.queues {
		if _, err := r.channel(0, q.Vhost).QueueDeclare(q.Name, true, false, false, false, q.Arguments.table()); err != nil {
			r.t.Error(err)
		}
	}
	for _, name := range r.manifest.Gone {
		_, err := r.channel(0, "/").QueueDeclarePassive(name, false, false, false, false, nil)
		if !isNotFound(err) {
			r.t.Errorf("passive declare of queue %q returned %v, want NOT_FOUND", name, err)
		}
	}
}

func isNotFound(err error) bool {
	var refused *amqp091.Error
	return errors.As(err, &refused) && refused.Code == amqp091.NotFound
}

// logIn checks that each user can log in to exactly the permitted vhosts.
func (r *reader) logIn() {
	r.t.Helper()
	var vhosts []struct{ Name string }
	call(r.t, "GET", r.http[0], "/api/vhosts", nil, &vhosts)
	for _, u := range r.manifest.Users {
		var is struct{ Tags []string }
		call(r.t, "GET", r.http[0], "/api/users/"+url.PathEscape(u.Name), nil, &is)
		if !slices.Equal(slices.Sorted(slices.Values(is.Tags)), slices.Sorted(slices.Values(u.Tags))) {
			r.t.Errorf("user %s has the tags %q, want %q", u.Name, is.Tags, u.Tags)
		}
		for i, vhost := range vhosts {
			want, permitted := u.Permissions[vhost.Name]
			connection, err := dial(r.amqp[i%len(r.amqp)], vhost.Name, u.Name, u.Password)
			if (err == nil) != permitted {
				r.t.Errorf("login of user %s to vhost %q: %v, want success: %t", u.Name, vhost.Name, err, permitted)
			}
			if err != nil {
				continue
			}
			_ = connection.Close()
			var has permission
			call(r.t, "GET", r.http[0], "/api/permissions/"+url.PathEscape(vhost.Name)+"/"+url.PathEscape(u.Name), nil, &has)
			if has != want {
				r.t.Errorf("the permissions of user %s in vhost %q are %+v, want %+v", u.Name, vhost.Name, has, want)
			}
		}
		if connection, err := dial(r.amqp[0], "/", u.Name, u.Password+"?"); err == nil {
			_ = connection.Close()
			r.t.Errorf("user %s can log in with a wrong password", u.Name)
		}
	}
}

// retry publishes three kinds of sequence numbers for each producer: duplicates, new numbers, and
// numbers that are too old.
func (r *reader) retry() {
	r.t.Helper()
	for i, p := range r.manifest.Producers {
		ch, q := p.connect(r.t, r.manifest, r.amqp[i%len(r.amqp)]), r.queue(p.Vhost, p.Queue)
		for _, sequence := range p.Had {
			if !publish(r.t, ch, p.Exchange, p.Queue, p.numbered(sequence)) {
				r.t.Errorf("the duplicate sequence %d of %s was nacked, want a confirm", sequence, p.Name)
			}
		}
		for _, sequence := range p.New {
			if !publish(r.t, ch, p.Exchange, p.Queue, p.numbered(sequence)) {
				r.t.Errorf("the new sequence %d of %s was nacked, want a confirm", sequence, p.Name)
			}
			q.Messages = append(q.Messages, described(p.Exchange, p.Queue, p.numbered(sequence)))
		}
		for _, sequence := range p.TooOld {
			if publish(r.t, ch, p.Exchange, p.Queue, p.numbered(sequence)) {
				r.t.Errorf("sequence %d of %s is too old but was confirmed, want a nack", sequence, p.Name)
			}
		}
	}
}

// follow publishes a message along every route in the manifest.
func (r *reader) follow() {
	r.t.Helper()
	for i, one := range r.manifest.Routes {
		if !publish(r.t, r.confirming(i%len(r.amqp), one.Vhost), one.Exchange, one.Key, one.probe()) {
			r.t.Errorf("publish to %s with the key %q was nacked, want a confirm", one.Exchange, one.Key)
		}
		for _, name := range one.To {
			q := r.queue(one.Vhost, name)
			q.Messages = append(q.Messages, described(one.Exchange, one.Key, one.probe()))
		}
	}
}

// use checks that the queues still honor their arguments.
func (r *reader) use() {
	r.t.Helper()
	for i := range r.queues {
		q := &r.queues[i]
		ch := r.confirming(i%len(r.amqp), q.Vhost)
		p := amqp091.Publishing{Body: []byte("of today"), Priority: 4}
		_, shortened := q.Arguments["x-max-length"]
		switch {
		case q.Arguments["x-overflow"] == "reject-publish":
			if publish(r.t, ch, "", q.Name, p) {
				r.t.Errorf("the full queue %s accepted a message", q.Name)
			}
		case shortened, q.PolicyLength > 0:
			publish(r.t, ch, "", q.Name, p)
			q.Messages = append(q.Messages[1:], described("", q.Name, p))
		case q.Arguments["x-max-priority"] != nil:
			publish(r.t, ch, "", q.Name, p)
			place := slices.IndexFunc(q.Messages, func(m message) bool {
				priority, _ := strconv.Atoi(cmp.Or(m.Properties["priority"], "0"))
				return priority < int(p.Priority)
			})
			q.Messages = slices.Insert(q.Messages, place, described("", q.Name, p))
		case q.Arguments["x-delivery-limit"] != nil:
			r.giveBackTooOften(q)
		case q.retries():
			r.pause(q)
		case q.Arguments["x-group-header"] != nil:
			r.holdKey(q)
			continue
		case q.Arguments["x-single-active-consumer"] == true:
			r.takeTurns(q)
			continue
		default:
			continue
		}
		r.read(0, q)
	}
}

// giveBackTooOften requeues a queue's first message until that message exceeds the delivery limit.
func (r *reader) giveBackTooOften(q *queueState) {
	r.t.Helper()
	limit := q.Arguments.table()["x-delivery-limit"].(int64)
	ch := r.channel(0, q.Vhost)
	for range limit - q.Messages[0].Returns + 1 {
		d := get(r.t, ch, q.Name)
		if got := delivered(d).Body; got != q.Messages[0].Body {
			r.t.Errorf("queue %s has %q first, want %q", q.Name, got, q.Messages[0].Body)
		}
		must(r.t, d.Nack(false, true))
	}
	q.Messages = q.Messages[1:]
}

// takeTurns attaches two consumers to a queue that has x-single-active-consumer. It checks that the
// second consumer gets messages only after the first has left.
func (r *reader) takeTurns(q *queueState) {
	r.t.Helper()
	first, second := r.channel(0, q.Vhost), r.channel(len(r.amqp)-1, q.Vhost)
	active, err := first.Consume(q.Name, "first", false, false, false, false, nil)
	must(r.t, err)
	waiting, err := second.Consume(q.Name, "second", false, false, false, false, nil)
	must(r.t, err)
	for range q.Messages {
		<-active
	}
	if !publish(r.t, r.confirming(0, q.Vhost), "", q.Name, amqp091.Publishing{Body: []byte("of today")}) {
		r.t.Errorf("publish to %s was nacked", q.Name)
	}
	select {
	case <-active:
	case d := <-waiting:
		r.t.Errorf("queue %s has a single active consumer, but the waiting consumer got %q", q.Name, d.Body)
	}
	if err := first.Close(); err != nil {
		r.t.Error(err)
	}
	for range len(q.Messages) + 1 {
		<-waiting
	}
	if err := second.Close(); err != nil {
		r.t.Error(err)
	}
}
