package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
)

func TestARefusedDialHasAKind(t *testing.T) {
	parallel(t)
	_, err := client.Dial(deadline(t), strings.TrimSuffix(start(t), "/")+"/limit", quick())
	refused, is := errors.AsType[*client.ConnectError](err)
	if !is || refused.Kind != client.KindNoVhost || client.KindOf(err) != client.KindNoVhost {
		t.Errorf("Dial = %v, want a ConnectError of the kind no_vhost", err)
	}
}

func TestARefusedRequestHasAKind(t *testing.T) {
	parallel(t)
	c := dial(t, start(t), quick())
	declare(t, c, client.Queue{Name: "q"})
	declare(t, c, client.Queue{Name: "other", Arguments: client.Headers{"x-queue-type": "stream"}})
	_, missing := c.Inspect(deadline(t), "gone")
	different := c.Declare(deadline(t), client.Queue{Name: "q", MaxLength: 1})
	_, purged := c.Purge(deadline(t), "other")
	for want, err := range map[client.Kind]error{client.KindNoQueue: missing, client.KindInequivalent: different, client.KindIsStream: purged} {
		if got := client.KindOf(err); got != want {
			t.Errorf("%v: the kind is %q, want %q", err, got, want)
		}
	}
}

func TestABlockedStatusNamesItsAlarm(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t, mirrormqtest.Full()).URL(), quick())
	states := c.Watch()
	p := producer(t, c, client.ProducerConfig{})
	if _, err := p.PublishAsync(deadline(t), client.Message{RoutingKey: "q"}); err != nil {
		t.Fatal(err)
	}
	s := await(t, states, "a state")
	for s.State != client.Blocked {
		s = await(t, states, "the state blocked")
	}
	if s.Kind != client.KindAlarm || !s.DiskAlarm || s.MemoryAlarm {
		t.Errorf("the status is %+v, want only a disk alarm", s)
	}
	closing, cancel := context.WithCancel(t.Context())
	cancel()
	_ = c.Close(closing) // The message is never confirmed.
}

// These are RabbitMQ's texts that MirrorMQ does not send.
func TestRabbitMQsOwnTextsHaveKinds(t *testing.T) {
	for _, c := range []struct {
		code int
		text string
		want client.Kind
	}{
		{403, "ACCESS_REFUSED - access to queue 'q' in vhost '/' refused for user 'u'", client.KindNoPermission},
		{403, "ACCESS_REFUSED - write access to topic 'k' in exchange 'e' in vhost '/' refused for user 'u'", client.KindNoPermission},
		{503, "COMMAND_INVALID - unknown exchange type 'x'", client.KindUnknownExchangeType},
		{530, "NOT_ALLOWED - Connection refused for user 'u': user connection limit (1) is reached", client.KindLimitReached},
		{320, "CONNECTION_FORCED - no queue 'q' in vhost '/'", ""},
	} {
		err := fmt.Errorf("around: %w", &amqp091.Error{Code: c.code, Reason: c.text, Server: true})
		if got := client.KindOf(err); got != c.want {
			t.Errorf("%s: the kind is %q, want %q", c.text, got, c.want)
		}
	}
}
