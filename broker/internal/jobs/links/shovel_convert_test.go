package links

import (
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
)

func TestReplyToAndAppIDAreConvertedAsInRabbitMQ(t *testing.T) {
	for address, want := range map[string]string{"/queues/a%2Fb+c": "a/b+c", "/queues/%": "/queues/%", "/exchanges/x": "/exchanges/x"} {
		d := deliveryOf(&amqp10.Message{Properties: &amqp10.MessageProperties{ReplyTo: &address, GroupID: new("shop")}})
		if d.ReplyTo != want || d.AppId != "shop" {
			t.Errorf("%s: got the reply_to %q and the app_id %q, want %q and shop", address, d.ReplyTo, d.AppId, want)
		}
	}
	sent := message10Of(&message{out: Outgoing{Publishing: amqp.Publishing{AppId: "shop"}}})
	if got := orEmpty(sent.Properties.GroupID); got != "shop" {
		t.Errorf("the group-id is %q, want the app_id shop", got)
	}
}
