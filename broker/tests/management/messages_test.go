package management

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestTheHTTPAPIRoutesByCCAndBCC(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	ch := bt.NewClient(t, b)
	ch.Declare("a", nil)
	ch.Declare("b", nil)
	const path, headers = "exchanges/%2f/amq.default/", `"headers":{"CC":["a"],"BCC":["b"]}`
	bt.ExpectAnswer(t, b, bt.Guest, "POST", path+"route", `{"routing_key":"k",`+headers+`}`, 200, `["a","b"]`)
	bt.Request(t, b, bt.Guest, "POST", path+"route", `{"headers":{"CC":"a"}}`, 400)
	bt.Request(t, b, bt.Guest, "POST", path+"publish", `{"routing_key":"k","payload":"","payload_encoding":"string","properties":{`+headers+`}}`, 200)
	bt.Next(t, ch.Subscribe("a"))
	bt.Next(t, ch.Subscribe("b"))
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

// As JSON, a zero takes six bytes, so these bodies don't fit into one answer between brokers.
func TestAnyBrokerListsBodiesThatGrowAsJSON(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address(leader)))
	bt.Must(t, ch.Confirm(false))
	bt.DeclareQueue(t, ch, "q", nil)
	const messages = 40
	publishAll(t, ch, "", "q", slices.Repeat([]string{strings.Repeat("\x00", 50_000)}, messages)...)
	listed := 0
	for next := new(string); next != nil; {
		answer := bt.Request(t, c.Brokers[c.Others(leader)[0]], bt.Guest, http.MethodGet, "queues/%2f/q/messages?after="+*next, "", 200)
		page := bt.Decode[apitypes.Browsed](t, answer)
		listed, next = listed+len(page.Messages), page.Next
	}
	if listed != messages {
		t.Errorf("the pages list %d messages, want %d", listed, messages)
	}
}

// Browsing messages at any broker has no effect on their delivery.
func TestBrowsingDoesNotDeliverMessages(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address(leader)))
	bt.Must(t, ch.Confirm(false))
	bt.DeclareQueue(t, ch, "q", amqp091.Table{"x-max-priority": int32(3)})
	publishAll(t, ch, "", "q", "a", "b", "\xff\x00", strings.Repeat("é", 100))
	held, ok, err := ch.Get("q", false)
	if err != nil || !ok {
		t.Fatalf("Get returned found = %v and error %v, want a message", ok, err)
	}
	for _, name := range []string{leader, c.Others(leader)[0]} {
		look := func(query string) apitypes.Browsed {
			return bt.Decode[apitypes.Browsed](t, bt.Request(t, c.Brokers[name], bt.Guest, http.MethodGet, "queues/%2f/q/messages"+query, "", 200))
		}
		all := look("?truncate=11")
		var shown []string
		for _, m := range all.Messages {
			shown = append(shown, fmt.Sprint(m.State, " ", m.Payload, " ", m.Encoding, " ", m.Size, " ", m.Redelivered))
		}
		want := []string{"unacknowledged a string 1 false", "ready b string 1 false", "ready /wA= base64 2 false", "ready ééééé string 200 false"}
		if !slices.Equal(shown, want) || all.Next != nil || all.Looked != 4 {
			t.Errorf("browsing on broker %s shows %q, want %q; the whole answer is %+v", name, shown, want, all)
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
	bt.Must(t, held.Nack(false, true))
	if got := drainQueue(t, ch, "q"); fmt.Sprint(bodiesOf(got[:2]), got[0].Redelivered, got[1].Redelivered) != "[a b] true false" {
		t.Errorf(bt.BrokenPromise+"the queue has %v, want the message 'a' (redelivered) and then 'b'", got)
	}
	b := c.Brokers[leader]
	bt.Request(t, b, bt.Guest, "PUT", "users/m", `{"password":"m","tags":"monitoring"}`, 201)
	bt.Request(t, b, "m:m", "GET", "queues/%2f/q/messages", "", 401)
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/m", `{"configure":"","write":"","read":"^other"}`, 201)
	bt.ExpectAnswer(t, b, "m:m", "GET", "queues/%2f/q/messages", "", 401, "read access")
}

// A retry moves each dead letter back to the queue where it died, with its original routing. A message
// stays in the dead-letter queue if it never died, or if its original queue no longer exists.
func TestRetryMovesDeadLettersToOriginalQueue(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
	bt.Must(t, ch.Confirm(false))
	declare := func(name string, arguments amqp091.Table) {
		t.Helper()
		bt.DeclareQueue(t, ch, name, arguments)
		bt.Must(t, ch.QueueBind(name, "to."+name, "amq.topic", false, nil))
	}
	declare("dead", nil)
	for _, name := range []string{"one", "two", "lost"} {
		declare(name, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		publishAll(t, ch, "amq.topic", "to."+name, name+" 1", name+" 2")
		for range 2 {
			d, _, err := ch.Get(name, false)
			bt.Must(t, err)
			bt.Must(t, d.Reject(false))
		}
	}
	publishAll(t, ch, "", "dead", "never died")
	c.Eventually("the dead letters to arrive", func() bool {
		return strings.Contains(bt.Request(t, c.Brokers["b1"], bt.Guest, "GET", "queues/%2f/dead", "", 200), `"messages":7`)
	})
	bt.ValueOf[int](t)(ch.QueueDelete("lost", false, false, false))
	retry := func(path, body string) apitypes.Moved {
		t.Helper()
		return bt.Decode[apitypes.Moved](t, bt.Request(t, c.Brokers["b2"], bt.Guest, "POST", "queues/%2f/dead/messages/"+path, body, 200))
	}
	if done := retry("retry", `{"match":"ONE 2"}`); done.Moved != 1 || done.WithoutQueue != 0 || done.Next != nil {
		t.Errorf("retrying one match returned %+v, want 1 moved", done)
	}
	if done := retry("retry", `{}`); done.Moved != 3 || done.WithoutQueue != 3 || done.Next != nil {
		t.Errorf("retrying all returned %+v, want 3 moved and 3 without a queue", done)
	}
	for _, name := range []string{"one", "two"} {
		all := drainQueue(t, ch, name)
		slices.SortFunc(all, func(a, b bt.Message) int { return strings.Compare(string(a.Body), string(b.Body)) })
		if fmt.Sprint(bodiesOf(all)) != fmt.Sprintf("[%s 1 %s 2]", name, name) || all[0].Exchange != "amq.topic" || all[0].Key != "to."+name || all[0].Redelivered || all[0].Headers["to"] != "be "+name+" 1" {
			t.Errorf(bt.BrokenPromise+"queue %s has %v, want its 2 messages with their original routing and headers", name, all)
		}
	}
	left := bt.Decode[apitypes.Browsed](t, bt.Request(t, c.Brokers["b2"], bt.Guest, "GET", "queues/%2f/dead/messages", "", 200))
	never := slices.IndexFunc(left.Messages, func(m apitypes.BrowsedMessage) bool { return m.Payload == "never died" })
	if len(left.Messages) != 3 || never < 0 {
		t.Fatalf("the remaining messages are %+v, want 3, including the one that never died", left)
	}
	if done := retry("move", fmt.Sprintf(`{"to":"two","ids":[%q]}`, left.Messages[never].ID)); done.Moved != 1 {
		t.Errorf("moving a message by id returned %+v, want 1 moved", done)
	}
	if got := drainQueue(t, ch, "two"); len(got) != 1 || got[0].Key != "dead" || string(got[0].Body) != "never died" {
		t.Errorf(bt.BrokenPromise+"queue 'two' has %v, want only the moved message, with its routing key", got)
	}
	for body, code := range map[string]int{`{}`: 400, `{"to":"none"}`: 404, `{"to":"dead"}`: 400, `{"to":"two","ids":["x"]}`: 400} {
		bt.Request(t, c.Brokers["b2"], bt.Guest, "POST", "queues/%2f/dead/messages/move", body, code)
	}
}

// A retry routes a message by its x-death header, which any publisher can forge. So a retry must
// require the right to publish.
func TestRetryingNeedsTheRightToPublish(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	ch := bt.OpenChannel(t, bt.Dial(t, address))
	bt.Must(t, ch.Confirm(false))
	for _, name := range []string{"dead", "q2"} {
		bt.DeclareQueue(t, ch, name, nil)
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
		bt.AddUser(t, b, "", c.exchanges, "dead", "management")
		bt.Request(t, b, bt.Guest, "PUT", "topic-permissions/%2f/u", fmt.Sprintf(`{"exchange":"amq.topic","write":%q,"read":""}`, c.topics), 201)
		if text := bt.Request(t, b, "u:u", "POST", "queues/%2f/dead/messages/retry", `{}`, c.code); !strings.Contains(text, c.want) {
			t.Errorf("with exchanges %q and topics %q: got %s, want %s", c.exchanges, c.topics, text, c.want)
		}
		bt.Request(t, b, bt.Guest, "DELETE", "topic-permissions/%2f/u", "", 204)
	}
}

// If the target queue refuses a message, the message stays in its source queue and is not
// duplicated.
func TestRefusedMessagesStayInSourceQueue(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 1)
	b := c.Brokers["b1"]
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
	bt.Must(t, ch.Confirm(false))
	declare := func(name string, arguments amqp091.Table) {
		t.Helper()
		bt.DeclareQueue(t, ch, name, arguments)
	}
	declare("from", nil)
	declare("full", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"})
	declare("dying", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "from"})
	publishAll(t, ch, "", "from", "a", "b", "c", "d", "e")
	move := func(to string) apitypes.Moved {
		t.Helper()
		return bt.Decode[apitypes.Moved](t, bt.Request(t, b, bt.Guest, "POST", "queues/%2f/from/messages/move", fmt.Sprintf(`{"to":%q}`, to), 200))
	}
	if done := move("full"); done.Moved != 2 || done.Refused != 3 {
		t.Errorf("moving messages to a full queue returned %+v, want 2 moved and 3 refused", done)
	}
	if done := move("dying"); done.Moved != 1 || done.Refused != 2 {
		t.Errorf("moving messages to a full dead-lettering queue returned %+v, want 1 moved and 2 refused", done)
	}
	count := func(name string) uint64 {
		return bt.Decode[apitypes.Queue](t, bt.Request(t, b, bt.Guest, "GET", "queues/%2f/"+name, "", 200)).Messages
	}
	c.Eventually("the counts of the queues", func() bool { return count("from") == 2 && count("dying") == 1 && count("full") == 2 })
	bt.ValueOf[amqp091.Queue](t)(ch.QueueDeclare("mine", false, false, true, false, nil))
	bt.Request(t, b, bt.Guest, "GET", "queues/%2f/mine/messages", "", 409)
	bt.Request(t, b, bt.Guest, "POST", "queues/%2f/from/messages/move", `{"to":"mine"}`, 409)
}

// A move of messages continues across changes of leader. Each message arrives once, and in order.
func TestMovedMessagesArriveOnceAcrossLeaderChanges(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
	bt.Must(t, ch.Confirm(false))
	for _, name := range []string{"from", "to"} {
		bt.DeclareQueue(t, ch, name, nil)
	}
	messages := bt.Size(6000, 1500)
	for i := range messages {
		bt.Must(t, ch.Publish("", "from", false, false, amqp091.Publishing{DeliveryMode: 2, Body: fmt.Append(nil, i)}))
	}
	c.Eventually("all messages to reach the source queue", func() bool {
		return strings.Contains(bt.Request(t, c.Brokers["b1"], bt.Guest, "GET", "queues/%2f/from", "", 200), fmt.Sprintf(`"messages":%d,`, messages))
	})
	moved := make(chan int, 1)
	go func() { moved <- bt.MoveAll(t, c.Brokers["b1"], "from", "to") }()
	for i := range 12 { // Keep changing the leaders of both groups.
		for group := range 2 {
			bt.Try(t, c.Brokers["b1"], bt.Guest, "POST", "cluster/transfer", fmt.Sprintf(`{"group":%d,"to":%q}`, group+1, c.Names[(i+group)%3])) // Ignore a refusal: the target may already be the leader.
		}
	}
	<-moved
	target := bt.NewClient(t, c.Brokers["b1"])
	if n := target.Messages("to"); n != messages {
		t.Fatalf(bt.BrokenPromise+"the target queue has %d messages, want %d", n, messages)
	}
	bt.ExpectRange(t, target.Subscribe("to"), 0, messages)
	if left := drainQueue(t, ch, "from"); len(left) > 0 {
		t.Errorf(bt.BrokenPromise+"%d messages are still in the source queue, want 0", len(left))
	}
}
