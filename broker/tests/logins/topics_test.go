package logins

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// topicUser may publish to amq.topic only with the key "up", and bind from it only with the key "down".
type topicUser struct {
	t        *testing.T
	broker   *broker.Broker
	password string
}

func (u topicUser) channel() *amqp091.Channel {
	return bt.OpenChannel(u.t, connect(u.t, u.broker, "u", u.password))
}

// send returns the error with which the broker closes the channel, or nil.
func (u topicUser) send(key string, m amqp091.Publishing) error {
	ch := u.channel()
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	bt.Must(u.t, ch.Confirm(false))
	confirmation, err := ch.PublishWithDeferredConfirm("amq.topic", key, false, false, m)
	bt.Must(u.t, err)
	if confirmation.Wait() {
		return nil
	}
	return await(u.t, closed)
}

func (u topicUser) post(path, body string, args ...any) error {
	if code, text := bt.Try(u.t, u.broker, "u:"+u.password, "POST", path, fmt.Sprintf(body, args...)); code >= 300 {
		return errors.New(text)
	}
	return nil
}

// shovel returns why a new shovel stops, or nil once it has deleted itself after one message.
func (u topicUser) shovel(keys string, args ...any) (err error) {
	const path = "parameters/shovel/%2f/s"
	definition := `{"value":{"src-uri":"amqp://","dest-uri":"amqp://","src-delete-after":1,` + fmt.Sprintf(keys, args...) + "}}"
	bt.Request(u.t, u.broker, "u:"+u.password, "PUT", path, definition, 201)
	guest := bt.NewClient(u.t, u.broker)
	wait.For(u.t, "the shovel to stop", func() bool {
		guest.PublishAll("amq.topic", "down", amqp091.Publishing{})
		list := bt.Get[[]apitypes.Link](u.t, u.broker, "links")
		if len(list) > 0 && list[0].State == apitypes.LinkTerminated && strings.Contains(list[0].Reason, "refused") {
			err = errors.New(list[0].Reason)
		}
		return len(list) == 0 || err != nil
	})
	bt.Request(u.t, u.broker, bt.Guest, "DELETE", path, "", 204, 404)
	wait.For(u.t, "the shovel's end", func() bool { return len(bt.Get[[]apitypes.Link](u.t, u.broker, "links")) == 0 })
	return err
}

// The packages of the other protocols test their own ways to a key.
func TestTopicPermissionsCoverEveryWayToAKey(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	b, _ := bt.StartBroker(t, withUncheckedOwners(issuer.Settings()))
	bt.AwaitFormed(t, b)
	guest := bt.NewClient(t, b)
	guest.Declare("q", nil)
	guest.Declare("out", nil)
	guest.Bind("out", "up", "amq.topic") // A shovel waits for a route.
	bt.AddUser(t, b, ".*", ".*", ".*", "policymaker")
	bt.Request(t, b, bt.Guest, "PUT", "topic-permissions/%2f/u", `{"exchange":"amq.topic","write":"^up$","read":"^down$"}`, 201)
	token := issuer.Token("u", "tag:policymaker configure:*/* write:*/*/up read:*/*/down")

	for _, login := range [][2]string{{"an internal user", "u"}, {"a token", token}} {
		who, u := login[0], topicUser{t, b, login[1]}
		const message = `{"routing_key":%q,"properties":{"headers":{"CC":[%q]}},"payload":"","payload_encoding":"string"}`
		for _, way := range []struct {
			name, allowed, forbidden string
			try                      func(key string) error
		}{
			{"a publish", "up", "down", func(key string) error { return u.send(key, amqp091.Publishing{}) }},
			{"CC", "up", "down", func(key string) error {
				return u.send("up", amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"up", key}}})
			}},
			{"BCC", "up", "down", func(key string) error {
				return u.send("up", amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{key}}})
			}},
			{"a queue's binding", "down", "up", func(key string) error { return u.channel().QueueBind("q", key, "amq.topic", false, nil) }},
			{"an exchange's binding", "down", "up", func(key string) error {
				return u.channel().ExchangeBind("amq.fanout", key, "amq.topic", false, nil)
			}},
			{"a publish over HTTP", "up", "down", func(key string) error { return u.post("exchanges/%2f/amq.topic/publish", message, key, "up") }},
			{"CC over HTTP", "up", "down", func(key string) error { return u.post("exchanges/%2f/amq.topic/publish", message, "up", key) }},
			{"a binding over HTTP", "down", "up", func(key string) error { return u.post("bindings/%2f/e/amq.topic/q/q", `{"routing_key":%q}`, key) }},
			{"a shovel's destination", "up", "down", func(key string) error {
				return u.shovel(`"src-queue":"q","dest-exchange":"amq.topic","dest-exchange-key":%q`, key)
			}},
			{"a shovel's source", "down", "up", func(key string) error {
				return u.shovel(`"src-exchange":"amq.topic","src-exchange-key":%q,"dest-queue":"out"`, key)
			}},
		} {
			if err := way.try(way.allowed); err != nil {
				t.Errorf("%s of %s fails with the allowed key: %v", way.name, who, err)
			}
			if err := way.try(way.forbidden); err == nil || !strings.Contains(err.Error(), "access to topic '"+way.forbidden) {
				t.Fatalf("%s of %s escapes the topic permission: got %v, want a refusal", way.name, who, err)
			}
		}
	}
}

func TestOnlyAnImpersonatorPublishesWithAnotherUsersID(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	b, _ := bt.StartBroker(t, with(issuer.Settings()))
	forged := amqp091.Publishing{UserId: "guest"}
	for _, tag := range []string{"impersonator", "administrator"} {
		bt.AddUser(t, b, ".*", ".*", ".*", tag)
		for who, password := range map[string]string{"an internal user": "u", "a token": issuer.Token("u", "write:*/*/* tag:"+tag)} {
			if err := (topicUser{t, b, password}).send("k", forged); (err == nil) != (tag == "impersonator") {
				t.Errorf("%s with the tag %s publishes as guest: got %v, want only an impersonator accepted", who, tag, err)
			}
		}
	}

	// A migration's bridge keeps the user ids of its messages. Any client can send that bridge's properties.
	c, err := amqp091.DialConfig("amqp://u:u@"+b.AMQPAddr().String(), amqp091.Config{
		Properties: amqp091.Table{entry.LinkProperty: true, entry.BridgeProperty: true},
	})
	bt.Must(t, err)
	defer c.Close()
	ch := bt.OpenChannel(t, c)
	bt.Must(t, ch.Publish("amq.topic", "k", false, false, forged))
	if ch.Qos(1, 0, false) == nil {
		t.Error("a client that calls itself a bridge publishes as guest, want a refusal")
	}
}
