package beside

import (
	"context"
	"errors"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// refused repeats the given attempt until the broker refuses it, and checks the error. The retries
// are needed because RabbitMQ's counts lag briefly.
func (a asked) refused(code int, text string, try func() error) {
	a.Helper()
	var err error
	wait.For(a, "the refusal "+text, func() bool {
		err = try()
		return err != nil
	})
	if refusal, ok := errors.AsType[*amqp091.Error](err); !ok || refusal.Code != code || !strings.Contains(refusal.Reason, text) {
		a.Errorf("got %v, want the refusal %d %s", err, code, text)
	}
}

func (a asked) connect() (*amqp091.Connection, error) {
	conn, err := amqp091.Dial(a.amqp)
	if err == nil {
		a.Cleanup(func() { _ = conn.Close() }) // The connection may already be closed.
	}
	return conn, err
}

// another opens one more connection and closes it.
func (a asked) another() error {
	conn, err := a.connect()
	if err == nil {
		err = conn.Close()
	}
	return err
}

func (a asked) channel() *amqp091.Channel {
	a.Helper()
	_, ch := systemtest.Connect(a, a.amqp)
	return ch
}

func TestLimitsOfConnectionsAndChannels(t *testing.T) {
	a := start(t)
	first, err := a.connect()
	testsupport.Must(t, err)
	a.expect("PUT", "vhost-limits/%2f/max-connections", `{"value":1}`, 204, "")
	a.refused(530, "access to vhost '/' refused for user 'guest': connection limit (1) is reached", a.another)
	a.expect("DELETE", "vhost-limits/%2f/max-connections", "", 204, "")
	a.expect("PUT", "user-limits/guest/max-connections", `{"value":1}`, 204, "")
	a.refused(530, "connection refused for user 'guest': user connection limit (1) is reached", a.another)
	a.expect("PUT", "user-limits/guest/max-connections", `{"value":-1}`, 204, "")
	if err := a.another(); err != nil {
		t.Error("connecting without a limit failed:", err)
	}

	a.expect("PUT", "user-limits/guest/max-channels", `{"value":1}`, 204, "")
	_, err = first.Channel()
	testsupport.Must(t, err)
	user := "number of channels opened for user 'guest"
	if onRabbitMQ4() {
		user = "@localhost" // It names its node in place of the user.
	}
	a.refused(530, user+"' has reached the maximum allowed user limit of (1)", func() error {
		ch, err := first.Channel()
		if err != nil {
			return err
		}
		return ch.Close()
	})
}

func TestLimitsOfQueues(t *testing.T) {
	a := start(t)
	a.declare("there", "")
	a.expect("PUT", "vhost-limits/%2f/max-queues", `{"value":1}`, 204, "")
	const full = "cannot declare queue 'more': queue limit in vhost '/' (1) is reached"
	a.refused(406, full, func() error {
		_, err := a.channel().QueueDeclare("more", true, false, false, false, nil)
		return err
	})
	a.expect("PUT", "queues/%2f/more", `{"durable":true}`, 400, full)
	a.expect("PUT", "queues/%2f/there", `{"durable":true}`, 204, "")
	a.expect("DELETE", "vhost-limits/%2f/max-queues", "", 204, "")
	a.declare("more", "")
}

func TestInvalidLimitValuesAreRefused(t *testing.T) {
	a := start(t)
	a.expect("PUT", "vhost-limits/%2f/max-queues", `{}`, 400, "[{key_missing,value}]")
	a.expect("PUT", "vhost-limits/%2f/max-foo", `{"value":1}`, 400, `Unrecognised terms [{<<\"max-foo\">>,1}] in limits`)
	a.expect("PUT", "vhost-limits/%2f/max-queues", `{"value":5.5}`, 400, "max-queues should be a number, actually was 5.5")
	a.expect("PUT", "vhost-limits/none/max-queues", `{"value":1}`, 404, "")
	a.expect("PUT", "user-limits/guest/max-foo", `{"value":1}`, 400, `Unrecognised terms [{<<\"max-foo\">>,1}] in user-limits`)
	a.expect("PUT", "user-limits/nobody/max-channels", `{"value":1}`, 400, "no_such_user")
	a.expect("GET", "vhost-limits", "", 200, "[]")
	a.expect("GET", "vhost-limits/none", "", 404, "")
	a.expect("GET", "user-limits/nobody", "", 404, "")
	a.expect("PUT", "user-limits/guest/max-channels", `{"value":-5}`, 204, "")
	a.expect("GET", "user-limits/guest", "", 200, `[{"user":"guest","value":{"max-channels":-5}}]`)
	a.expect("GET", "users/guest", "", 200, `"limits":{"max-channels":-5}`)
	a.expect("DELETE", "user-limits/guest/max-channels", "", 204, "")
	a.expect("DELETE", "user-limits/guest/max-channels", "", 204, "")
	a.expect("GET", "user-limits/guest", "", 200, "[]")
}

func TestTopicPermissions(t *testing.T) {
	a := start(t)
	a.declare("q", "")
	a.expect("PUT", "topic-permissions/%2f/guest", `{"exchange":"amq.topic","write":"^{username}\\.","read":"^eu\\."}`, 201, "")
	a.expect("PUT", "topic-permissions/%2f/guest", `{"exchange":"amq.topic","write":"^{username}\\.","read":"^eu\\."}`, 204, "")
	a.refused(403, "access to topic 'other.x' in exchange 'amq.topic' in vhost '/' refused for user 'guest'", func() error {
		ch := a.channel()
		closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
		ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
		defer cancel()
		for _, key := range []string{"guest.x", "other.x"} {
			if err := ch.PublishWithContext(ctx, "amq.topic", key, false, false, amqp091.Publishing{}); err != nil {
				return err
			}
		}
		select {
		case err := <-closed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	ch := a.channel()
	if err := ch.QueueBind("q", "eu.x", "amq.topic", false, nil); err != nil {
		t.Error(err)
	}
	a.refused(403, "access to topic 'us.x' in exchange 'amq.topic' in vhost '/' refused for user 'guest'", func() error {
		return ch.QueueBind("q", "us.x", "amq.topic", false, nil)
	})

	a.expect("PUT", "topic-permissions/%2f/guest", `{"write":"a","read":"b"}`, 400, "[{key_missing,exchange}]")
	a.expect("PUT", "topic-permissions/%2f/guest", `{"exchange":"x","write":"(","read":"b"}`, 400, "invalid_regexp")
	a.expect("PUT", "topic-permissions/none/guest", `{"exchange":"x","write":"a","read":"b"}`, 400, "vhost_or_user_not_found")
	for _, path := range []string{"topic-permissions", "topic-permissions/%2f/guest", "vhosts/%2f/topic-permissions", "users/guest/topic-permissions"} {
		a.expect("GET", path, "", 200, `"exchange":"amq.topic"`)
	}
	a.expect("DELETE", "topic-permissions/%2f/guest/amq.topic", "", 204, "")
	a.expect("GET", "topic-permissions/%2f/guest", "", 404, "")
	a.expect("DELETE", "topic-permissions/%2f/guest", "", 404, "")
}

func TestParametersAreKept(t *testing.T) {
	a := start(t)
	const value = `{"value":{"max-queues":9}}`
	a.expect("PUT", "parameters/vhost-limits/%2f/limits", value, 201, "")
	a.expect("PUT", "parameters/vhost-limits/%2f/limits", value, 204, "")
	limits := `[{"vhost":"/","value":{"max-queues":9}}]`
	if onRabbitMQ4() {
		limits = `[{"value":{"max-queues":9},"vhost":"/"}]` // Its fields have another order.
	}
	a.expect("GET", "vhost-limits", "", 200, limits)
	a.expect("GET", "parameters", "", 200, `[{"value":{"max-queues":9},"vhost":"/","component":"vhost-limits","name":"limits"}]`)
	a.expect("GET", "parameters/vhost-limits/%2f/limits", "", 200, `{"value":{"max-queues":9},"vhost":"/","component":"vhost-limits","name":"limits"}`)
	a.expect("PUT", "parameters/vhost-limits/%2f/limits", `{"value":{"foo":9}}`, 400, "in limits")
	a.expect("PUT", "parameters/policy/%2f/p", `{"value":{}}`, 400, "policies may not be set using this method")
	a.expect("PUT", "parameters/vhost-limits/none/limits", value, 404, "")
	a.expect("DELETE", "parameters/vhost-limits/%2f/limits", "", 204, "")
	a.expect("DELETE", "parameters/vhost-limits/%2f/limits", "", 404, "")
	a.expect("GET", "vhost-limits", "", 200, "[]")

	a.expect("PUT", "global-parameters/g", `{"value":{"a":[1, "x"]}}`, 201, "")
	a.expect("PUT", "global-parameters/g", `{"value":null}`, 204, "")
	a.expect("GET", "global-parameters/g", "", 200, `"value":null`)
	a.expect("GET", "global-parameters", "", 200, `"name":"g"`)
	a.expect("PUT", "global-parameters/g", `{}`, 400, "[{key_missing,value}]")
	a.expect("DELETE", "global-parameters/g", "", 204, "")
	a.expect("DELETE", "global-parameters/g", "", 404, "")
}
