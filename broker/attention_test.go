package broker_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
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
