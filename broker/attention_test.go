package broker_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestAConsumerThatKeepsRequeueingCausesALoop(t *testing.T) {
	t.Parallel()
	f, address := serveFront(t, broker.StartInMemory(t, 1))
	ch := bt.OpenChannel(t, bt.Dial(t, address))
	bt.DeclareQueue(t, ch, "q", nil)
	bt.Must(t, ch.Publish("", "q", false, false, amqp091.Publishing{}))
	deliveries, err := ch.Consume("q", "worker", false, false, false, false, nil)
	bt.Must(t, err)
	now := time.Now()
	var loops []apitypes.Case
	wait.For(t, "the loop is reported, and the redeliveries are counted", func() bool {
		bt.Must(t, bt.Next(t, deliveries).Nack(false, true))
		now = now.Add(5 * time.Second)
		loops = f.ClientCases(now)[apitypes.ReasonRedeliveryLoop]
		return len(loops) > 0 && f.VhostCounters()["/"].Redeliver > 0
	})
	if got := loops[0]; got.Queue != "q" || got.ConsumerTag != "worker" || got.Returns < 5 || got.Channel.User != "guest" {
		t.Errorf("the loop is %+v, want guest's consumer 'worker' of q, with at least 5 returns", got)
	}
}

func TestRetainedMessagesWithoutSubscribersNeedNoAttention(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.MQTT, c.Groups = "127.0.0.1:0", 1 })
	bt.AwaitFormed(t, b)
	device := mqtttest.Dial(t, b.Addr("mqtt").String(), 5).Connect("clean=1 will-retain=1 will-topic=will will-payload=gone")
	device.Publish("qos=0 retain=1 topic=kept payload=1")
	device.Publish("qos=1 retain=1 topic=kept payload=2")
	device.Publish("qos=1 topic=lost payload=3")
	device.Socket.Close()
	source := b.Source()
	wait.For(t, "the three messages and the will are routed", func() bool { return source.VhostCounters()["/"].DropUnroutable == 4 })
	cases := source.ClientCases(time.Now())[apitypes.ReasonUnroutable]
	if len(cases) != 1 || cases[0].Messages != 1 || *cases[0].RoutingKey != "lost" {
		t.Errorf("got %+v, want only the message that is not retained", cases)
	}
}
