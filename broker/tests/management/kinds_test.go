package management

import (
	"encoding/json"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// refusalsAbout returns the broker's errors, with the given text in the place of every name.
func refusalsAbout(name string) []*amqp.Error {
	queue := func(arguments amqp.Table) *topology.Queue {
		return &topology.Queue{Vhost: name, Name: name, Durable: true, Arguments: arguments}
	}
	return []*amqp.Error{
		topology.NoSuchQueue(name, name),
		topology.NoSuchExchange(name, name),
		topology.NoSuchVhost(name),
		topology.NoPreviousQueue(),
		topology.VhostRefused(name, name),
		topology.AccessRefused(users.Configure, topology.QueueKind, name, name, name),
		topology.AccessRefused(users.Write, topology.ExchangeKind, name, name, name),
		topology.AccessRefused(users.Read, topology.QueueKind, name, name, name),
		topology.TopicRefused(name, name, name, name),
		topology.QueueLocked(name, name),
		topology.QueueInExclusiveUse(name, name),
		topology.QueueInUse(name, name),
		topology.QueueNotEmpty(name, name),
		topology.ExchangeInUse(name, name),
		topology.VhostLimitReached(name, name, 1),
		topology.UserLimitReached(name, 1),
		topology.ChannelLimitReached(name, 1),
		topology.DefaultExchangeRefused(),
		topology.SystemExchangeRefused(name, name),
		topology.UnknownExchangeKind(name),
		topology.CheckNewQueueName("amq." + name),
		topology.CheckPublish(&topology.Exchange{Vhost: name, Name: name, Internal: true}),
		topology.CheckNewQueue(queue(amqp.Table{"x-message-ttl": name})),
		topology.CheckNewQueue(queue(amqp.Table{"x-queue-type": name})),
		topology.CheckNewQueue(queue(amqp.Table{"x-queue-type": "stream", "x-message-ttl": int32(1)})),
		topology.CheckConsumeArguments(queue(nil), amqp.Table{"x-stream-offset": name}),
		topology.CheckQueueEquivalent(queue(nil), queue(amqp.Table{"x-dead-letter-exchange": name})),
	}
}

// kindInSDK returns the kind that the SDK derives from the code and the text of a broker's error.
func kindInSDK(e *amqp.Error) amqp.Kind {
	return amqp.Kind(client.KindOf(&amqp091.Error{Code: int(e.Code), Reason: e.Text, Server: true}))
}

// The names are the beginnings and the endings of all texts, so each error meets the words of every other.
func TestTheSDKAgreesWithTheBrokersKindsWhateverTheNames(t *testing.T) {
	names := []string{"q", "limited", "a - b", "...", strings.Repeat("long", 63)}
	for _, e := range refusalsAbout("q") {
		text := e.Reason()
		for n := 1; n <= min(len(text), 45); n++ {
			names = append(names, text[:n], text[len(text)-n:])
		}
	}
	for _, name := range names {
		for _, e := range refusalsAbout(name) {
			got := kindInSDK(e)
			mayLoseKind := strings.HasSuffix(e.Text, "...")
			if got != e.Kind && (got != "" || !mayLoseKind) {
				t.Fatalf("%s: the SDK finds the kind %q, want %q", e.Text, got, e.Kind)
			}
		}
	}
}

// These errors have no exported constructor, so a broker must make them.
func TestTheSDKKnowsTheKindsOfARunningBroker(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/s", `{"arguments":{"x-queue-type":"stream"}}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "vhost-limits/%2f/max-queues", `{"value":1}`, 204)
	for want, request := range map[client.Kind]func(*amqp091.Channel) error{
		client.KindIsStream: func(ch *amqp091.Channel) error {
			_, _, err := ch.Get("s", false)
			return err
		},
		client.KindLimitReached: func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare("q", true, false, false, false, nil)
			return err
		},
		client.KindWrongUserID: func(ch *amqp091.Channel) error {
			closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
			bt.Must(t, ch.Publish("", "s", false, false, amqp091.Publishing{UserId: "another"}))
			return <-closed
		},
	} {
		err := request(bt.OpenChannel(t, bt.Dial(t, b.AMQPAddr().String())))
		if got := client.KindOf(err); got != want {
			t.Errorf("%v: the SDK finds the kind %q, want %q", err, got, want)
		}
	}
}

func TestErrorAnswersCarryTheirKind(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "users/reader", `{"password":"reader","tags":"management"}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/reader", `{"configure":"","write":"","read":""}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/s", `{"arguments":{"x-queue-type":"stream"}}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/q", `{}`, 201)
	bt.Request(t, b, bt.Guest, "POST", "exchanges/%2f/amq.default/publish", `{"properties":{},"routing_key":"q","payload":"x","payload_encoding":"string"}`, 200)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/full", `{"arguments":{"x-max-length":0,"x-overflow":"reject-publish"}}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/small", `{}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "vhost-limits/small/max-queues", `{"value":0}`, 204)
	const toFull = `{"properties":{},"routing_key":"full","payload":"x","payload_encoding":"string"}`
	for _, c := range []struct {
		user, method, path, body string
		status                   int
		want                     amqp.Kind
	}{
		{bt.Guest, "PUT", "queues/%2f/q", `{"arguments":{"x-max-length":1}}`, 400, "inequivalent"},
		{bt.Guest, "DELETE", "queues/%2f/q?if-empty=true", ``, 400, "not_empty"},
		{bt.Guest, "PUT", "permissions/none/reader", `{"configure":"","write":"","read":""}`, 400, "no_user_or_vhost"},
		{bt.Guest, "PUT", "moves/%2f/m", `{"queue":"s","to":"q"}`, 409, "is_stream"},
		{bt.Guest, "GET", "queues/%2f/none", ``, 404, ""},
		{bt.Guest, "PUT", "moves/%2f/m", `{"queue":"q","to":"none"}`, 404, "no_queue"},
		{bt.Guest, "PUT", "moves/%2f/m", `{"queue":"none","to":"q"}`, 404, "no_queue"},
		{bt.Guest, "POST", "cluster/move", `{"vhost":"/","queue":"none","group":1}`, 404, "no_queue"},
		{bt.Guest, "GET", "backup?vhost=none", ``, 404, "no_vhost"},
		{bt.Guest, "POST", "definitions/small", `{"queues":[{"name":"q","durable":true}]}`, 400, "limit_reached"},
		{bt.Guest, "POST", "definitions", `{"exchanges":[{"name":"x","vhost":"/","type":"none"}]}`, 400, "unknown_exchange_type"},
		{bt.Guest, "POST", "definitions", `{"queues":[{"name":"q","vhost":"none","durable":true}]}`, 400, "no_vhost"},
		{bt.Guest, "POST", "definitions/%2f", `{"exchanges":[{"name":"x","type":"direct","arguments":{"alternate-exchange":1}}]}`, 400, "invalid_argument"},
		{bt.Guest, "PUT", "exchanges/%2f/x", `{"arguments":{"alternate-exchange":1}}`, 400, "invalid_argument"},
		{bt.Guest, "PUT", "exchanges/%2f/x", `{"type":"none"}`, 400, "unknown_exchange_type"},
		{bt.Guest, "POST", "exchanges/%2f/amq.default/publish", toFull, 400, "not_confirmed"},
		{"reader:reader", "GET", "queues/small", ``, 401, "no_permission"},
		{"reader:reader", "PUT", "queues/small/q", `{}`, 401, "no_permission"},
		{"reader:reader", "GET", "users", ``, 401, ""},
		{"reader:reader", "PUT", "queues/%2f/new", `{}`, 401, "no_permission"},
		{"reader:reader", "GET", "queues/%2f/q/messages", ``, 401, "no_permission"},
	} {
		text := bt.Request(t, b, c.user, c.method, c.path, c.body, c.status)
		var answer apitypes.ErrorAnswer
		bt.Must(t, json.Unmarshal([]byte(text), &answer))
		if answer.Kind != c.want {
			t.Errorf("%s %s: the answer is %s, want the kind %q", c.method, c.path, text, c.want)
		}
	}
}

func TestWhatAMemoryAlarmRefusesHasItsKind(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"memory_limit":{"bytes":1}}`, 200, 204)
	wait.For(t, "the alarm", func() bool {
		code, _ := bt.Try(t, b, bt.Guest, "GET", "health/checks/alarms", "")
		return code == 503
	})
	const kind = `"kind":"alarm"`
	bt.ExpectAnswer(t, b, bt.Guest, "PUT", "queues/%2f/q", `{}`, 400, kind)
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "aliveness-test/%2f", ``, 400, kind)
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "definitions/%2f", `{"queues":[{"name":"q","durable":true}]}`, 409, kind)
}
