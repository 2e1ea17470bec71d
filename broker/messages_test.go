package broker

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/messages"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// decodeAnswer decodes a JSON answer.
func decodeAnswer[T any](t testing.TB, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("decoding %s: %v", text, err)
	}
	return v
}

func publishAll(t testing.TB, ch *amqp091.Channel, exchange, key string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, true, false, amqp091.Publishing{DeliveryMode: 2, Body: []byte(body), Headers: amqp091.Table{"to": "be " + body}})
		if err != nil || !confirm.Wait() {
			t.Fatalf("publish %q was not confirmed: %v", body, err)
		}
	}
}

// Browsing messages at any broker has no effect on their delivery.
func TestMessagesAreLookedAtWithoutBeingDelivered(t *testing.T) {
	c := startCluster(t, 3, overHTTP)
	leader := c.lasting(firstGroup)
	ch := openChannel(t, dial(t, c.address(leader)))
	must(t, ch.Confirm(false))
	valueOf[amqp091.Queue](t)(ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-max-priority": int32(3)}))
	publishAll(t, ch, "", "q", "a", "b", "\xff\x00", strings.Repeat("é", 100))
	held, ok, err := ch.Get("q", false)
	if err != nil || !ok {
		t.Fatalf("get: found %v, error %v; want a message", ok, err)
	}
	for _, name := range []string{leader, c.others(leader)[0]} {
		look := func(query string) httpapi.Browsed {
			return decodeAnswer[httpapi.Browsed](t, order(t, c.brokers[name], asGuest, http.MethodGet, "queues/%2f/q/messages"+query, "", 200))
		}
		all := look("?truncate=11")
		var shown []string
		for _, m := range all.Messages {
			shown = append(shown, fmt.Sprint(m.State, " ", m.Payload, " ", m.Encoding, " ", m.Size, " ", m.Redelivered))
		}
		want := []string{"unacknowledged a string 1 false", "ready b string 1 false", "ready /wA= base64 2 false", "ready ééééé string 200 false"}
		if !slices.Equal(shown, want) || all.Next != nil || all.Looked != 4 {
			t.Errorf("by %s: %q, want %q; %+v", name, shown, want, all)
		}
		first := look("?count=2")
		if len(first.Messages) != 2 || first.Next == nil {
			t.Fatalf("the first page is %+v, want 2 messages and a next page", first)
		}
		if rest := look("?after=" + *first.Next); len(rest.Messages) != 2 || rest.Messages[0].ID != all.Messages[2].ID {
			t.Errorf("the second page is %+v, want the other 2 messages", rest)
		}
		if found := look("?match=BE%20B"); len(found.Messages) != 1 || found.Messages[0].Payload != "b" {
			t.Errorf("matching a header found %+v, want only b", found)
		}
	}
	must(t, held.Nack(false, true))
	if got := drainQueue(t, ch, "q"); fmt.Sprint(bodiesOf(got[:2]), got[0].redelivered, got[1].redelivered) != "[a b] true false" {
		t.Errorf("the queue has %v, want a (redelivered) and then b", got)
	}
	b := c.brokers[leader]
	order(t, b, asGuest, "PUT", "users/m", `{"password":"m","tags":"monitoring"}`, 201)
	order(t, b, "m:m", "GET", "queues/%2f/q/messages", "", 401)
	order(t, b, asGuest, "PUT", "permissions/%2f/m", `{"configure":"","write":"","read":"^other"}`, 201)
	if text := order(t, b, "m:m", "GET", "queues/%2f/q/messages", "", 401); !strings.Contains(text, "read access") {
		t.Errorf("the answer is %s, want it to mention read access", text)
	}
}

// Dead letters go back to the queue where they died, with their original routing. Messages without
// such a queue stay.
func TestDeadLettersGoBack(t *testing.T) {
	c := startCluster(t, 3, overHTTP, func(c *Config) { c.Groups = 2 })
	ch := openChannel(t, dial(t, c.address("b1")))
	must(t, ch.Confirm(false))
	declare := func(name string, arguments amqp091.Table) {
		t.Helper()
		valueOf[amqp091.Queue](t)(ch.QueueDeclare(name, true, false, false, false, arguments))
		must(t, ch.QueueBind(name, "to."+name, "amq.topic", false, nil))
	}
	declare("dead", nil)
	for _, name := range []string{"one", "two", "lost"} {
		declare(name, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		publishAll(t, ch, "amq.topic", "to."+name, name+" 1", name+" 2")
		for range 2 {
			d, _, err := ch.Get(name, false)
			must(t, err)
			must(t, d.Reject(false))
		}
	}
	publishAll(t, ch, "", "dead", "never died")
	c.eventually("the dead letters", func() bool {
		return strings.Contains(order(t, c.brokers["b1"], asGuest, "GET", "queues/%2f/dead", "", 200), `"messages":7`)
	})
	valueOf[int](t)(ch.QueueDelete("lost", false, false, false))
	retry := func(path, body string) httpapi.Moved {
		t.Helper()
		return decodeAnswer[httpapi.Moved](t, order(t, c.brokers["b2"], asGuest, "POST", "queues/%2f/dead/messages/"+path, body, 200))
	}
	if done := retry("retry", `{"match":"ONE 2"}`); done.Moved != 1 || done.Homeless != 0 || done.Next != nil {
		t.Errorf("retrying one match returned %+v, want 1 moved", done)
	}
	if done := retry("retry", `{}`); done.Moved != 3 || done.Homeless != 3 || done.Next != nil {
		t.Errorf("retrying all returned %+v, want 3 moved and 3 homeless", done)
	}
	for _, name := range []string{"one", "two"} {
		all := drainQueue(t, ch, name)
		slices.SortFunc(all, func(a, b got) int { return strings.Compare(string(a.Body), string(b.Body)) })
		if fmt.Sprint(bodiesOf(all)) != fmt.Sprintf("[%s 1 %s 2]", name, name) || all[0].exchange != "amq.topic" || all[0].key != "to."+name || all[0].redelivered || all[0].Headers["to"] != "be "+name+" 1" {
			t.Errorf("queue %s has %v, want its 2 messages with their original routing and headers", name, all)
		}
	}
	left := decodeAnswer[httpapi.Browsed](t, order(t, c.brokers["b2"], asGuest, "GET", "queues/%2f/dead/messages", "", 200))
	never := slices.IndexFunc(left.Messages, func(m httpapi.BrowsedMessage) bool { return m.Payload == "never died" })
	if len(left.Messages) != 3 || never < 0 {
		t.Fatalf("the remaining messages are %+v, want 3, including the one that never died", left)
	}
	if done := retry("move", fmt.Sprintf(`{"to":"two","ids":[%q]}`, left.Messages[never].ID)); done.Moved != 1 {
		t.Errorf("moving a message by id returned %+v, want 1 moved", done)
	}
	if got := drainQueue(t, ch, "two"); len(got) != 1 || got[0].key != "dead" || string(got[0].Body) != "never died" {
		t.Errorf("queue two has %v, want only the moved message, with its key", got)
	}
	for body, code := range map[string]int{`{}`: 400, `{"to":"none"}`: 404, `{"to":"dead"}`: 400, `{"to":"two","ids":["x"]}`: 400} {
		order(t, c.brokers["b2"], asGuest, "POST", "queues/%2f/dead/messages/move", body, code)
	}
}

// Any publisher can write an x-death, so it must not give more rights than publishing does.
func TestRetryingNeedsTheRightToPublish(t *testing.T) {
	b, address := startBroker(t, overHTTP)
	ch := openChannel(t, dial(t, address))
	must(t, ch.Confirm(false))
	for _, name := range []string{"dead", "q2"} {
		valueOf[amqp091.Queue](t)(ch.QueueDeclare(name, true, false, false, false, nil))
	}
	for _, key := range []string{"paid", strings.Repeat("k", 256)} {
		death := amqp091.Table{"queue": "q2", "reason": "rejected", "count": int64(1), "exchange": "amq.topic", "routing-keys": []any{key}}
		confirm, err := ch.PublishWithDeferredConfirm("", "dead", true, false, amqp091.Publishing{Headers: amqp091.Table{"x-death": []any{death}}})
		if err != nil || !confirm.Wait() {
			t.Fatalf("want a confirm, got %v", err)
		}
	}
	for _, c := range []struct {
		exchanges, topics string
		code              int
		want              string
	}{
		{"amq.default", ".*", 401, "write access to exchange 'amq.topic'"},
		{"amq.default|amq.topic", "^own", 401, "access to topic 'paid'"},
		{"amq.default|amq.topic", "^paid", 200, `"moved":1,"without_queue":1`},
	} {
		addUser(t, b, "", c.exchanges, "dead", "management")
		order(t, b, asGuest, "PUT", "topic-permissions/%2f/u", fmt.Sprintf(`{"exchange":"amq.topic","write":%q,"read":""}`, c.topics), 201)
		if text := order(t, b, "u:u", "POST", "queues/%2f/dead/messages/retry", `{}`, c.code); !strings.Contains(text, c.want) {
			t.Errorf("with exchanges %q and topics %q: got %s, want %s", c.exchanges, c.topics, text, c.want)
		}
		order(t, b, asGuest, "DELETE", "topic-permissions/%2f/u", "", 204)
	}
}

// A message that its target refuses stays in its queue, and is not duplicated.
func TestMessagesThatNoQueueTakesStay(t *testing.T) {
	c := startCluster(t, 1, overHTTP)
	b := c.brokers["b1"]
	ch := openChannel(t, dial(t, c.address("b1")))
	must(t, ch.Confirm(false))
	declare := func(name string, arguments amqp091.Table) {
		t.Helper()
		valueOf[amqp091.Queue](t)(ch.QueueDeclare(name, true, false, false, false, arguments))
	}
	declare("from", nil)
	declare("full", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"})
	declare("dying", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "from"})
	publishAll(t, ch, "", "from", "a", "b", "c", "d", "e")
	move := func(to string) httpapi.Moved {
		t.Helper()
		return decodeAnswer[httpapi.Moved](t, order(t, b, asGuest, "POST", "queues/%2f/from/messages/move", fmt.Sprintf(`{"to":%q}`, to), 200))
	}
	if done := move("full"); done.Moved != 2 || done.Refused != 3 {
		t.Errorf("moving messages to a full queue returned %+v, want 2 moved and 3 refused", done)
	}
	if done := move("dying"); done.Moved != 1 || done.Refused != 2 {
		t.Errorf("moving messages to a full dead-lettering queue returned %+v, want 1 moved and 2 refused", done)
	}
	count := func(name string) uint64 {
		return decodeAnswer[httpapi.Queue](t, order(t, b, asGuest, "GET", "queues/%2f/"+name, "", 200)).Messages
	}
	c.eventually("the dead letters", func() bool { return count("from") == 2 && count("dying") == 1 && count("full") == 2 })
	valueOf[amqp091.Queue](t)(ch.QueueDeclare("mine", false, false, true, false, nil))
	order(t, b, asGuest, "GET", "queues/%2f/mine/messages", "", 409)
	order(t, b, asGuest, "POST", "queues/%2f/from/messages/move", `{"to":"mine"}`, 409)
}

// Moving messages survives changes of leader. Each message arrives once, and in order.
func TestMovedMessagesAreThereOnceWhoeverLeads(t *testing.T) {
	c := startCluster(t, 3, overHTTP, func(c *Config) { c.Groups = 2 })
	ch := openChannel(t, dial(t, c.address("b1")))
	must(t, ch.Confirm(false))
	for _, name := range []string{"from", "to"} {
		valueOf[amqp091.Queue](t)(ch.QueueDeclare(name, true, false, false, false, nil))
	}
	const messages = 6000
	for i := range messages {
		must(t, ch.Publish("", "from", false, false, amqp091.Publishing{DeliveryMode: 2, Body: fmt.Appendf(nil, "%05d", i)}))
	}
	c.eventually("the messages", func() bool {
		return strings.Contains(order(t, c.brokers["b1"], asGuest, "GET", "queues/%2f/from", "", 200), fmt.Sprintf(`"messages":%d,`, messages))
	})
	moved := make(chan int, 1)
	go func() { moved <- moveAll(t, c.brokers["b1"], "from", "to") }()
	for i := range 12 { // Keep changing the leaders of both groups.
		for group := range entry.GroupID(2) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			_ = sourceOf(c.brokers["b1"]).Transfer(ctx, uint32(group+1), c.names[(i+int(group))%3]) // It may lead already.
			cancel()
		}
	}
	<-moved
	got := bodiesOf(drainQueue(t, ch, "to"))
	if len(got) != messages || !slices.IsSorted(got) {
		t.Errorf("%d of %d messages, sorted: %v; want all, in order", len(got), messages, slices.IsSorted(got))
	}
	if left := drainQueue(t, ch, "from"); len(left) > 0 {
		t.Errorf("%d messages are still in the source queue, want 0", len(left))
	}
}

// moveAll moves all messages as the command line does, starting over when a part fails.
func moveAll(t *testing.T, b *Broker, from, to string) (moved int) {
	for after := "0"; t.Context().Err() == nil; {
		r, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+b.HTTPAddr().String()+"/api/queues/%2f/"+from+"/messages/move", strings.NewReader(fmt.Sprintf(`{"to":%q,"after":%q}`, to, after)))
		if err != nil {
			t.Error(err)
			return moved
		}
		r.SetBasicAuth("guest", "guest")
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Error(err)
			return moved
		}
		var done httpapi.Moved
		err = json.NewDecoder(answer.Body).Decode(&done)
		_ = answer.Body.Close()
		switch {
		case err != nil || answer.StatusCode != http.StatusOK:
			after = "0"
		case done.Next != nil:
			after = *done.Next
		case done.Moved == 0 && after == "0":
			return moved
		default:
			after = "0"
		}
		moved += done.Moved
	}
	return moved
}

// A cut-off broker can stop even though the messages that it is moving can't be confirmed.
func TestABrokerStopsWhileMessagesAreOnTheirWay(t *testing.T) {
	c := startCluster(t, 3, overHTTP)
	leader := c.lasting(firstGroup)
	ch := openChannel(t, dial(t, c.address(leader)))
	must(t, ch.Confirm(false))
	for _, name := range []string{"from", "to"} {
		valueOf[amqp091.Queue](t)(ch.QueueDeclare(name, true, false, false, false, nil))
	}
	for i := range 3000 {
		must(t, ch.Publish("", "from", false, false, amqp091.Publishing{DeliveryMode: 2, Body: fmt.Append(nil, i)}))
	}
	b := c.brokers[leader]
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for source := admin.Messages(sourceOf(b)); ctx.Err() == nil; {
			_, _ = source.MoveMessages(ctx, messages.Move{Vhost: "/", From: "from", To: "to"}) // The last call can't complete.
		}
	}()
	c.eventually("the first of them", func() bool {
		return !strings.Contains(order(t, b, asGuest, "GET", "queues/%2f/to", "", 200), `"messages":0,`)
	})
	c.cut(leader)
	cancel()
	c.stop(leader)
	<-ended
}
