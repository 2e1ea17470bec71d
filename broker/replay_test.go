package broker_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestAnAlarmStopsTheCopyOfAHistory(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	c := bt.NewClient(t, b)
	c.DeclareExchange("news", "x-recent-history")
	c.Declare("q", nil)
	large := amqp091.Publishing{Body: make([]byte, 300_000)} // Each message needs a submission of its own.
	c.PublishAll("news", "", large, large, large)
	store, checks := broker.NewMessages(b), 0
	var low []room.Broker
	var changed base.Signal
	store.Room = room.New(room.Config{
		Brokers: func() []room.Broker { return low }, NextChange: changed.Next,
		Measure: func(context.Context) {
			checks++
			if checks == 2 {
				low = []room.Broker{{Name: "b1", Alarm: apitypes.LowOnMemory}}
				changed.Notify()
			}
		},
	})
	var refusal *amqp.Error
	copied, err := store.Replay(t.Context(), &topology.Binding{Vhost: "/", Source: "news", Destination: "q"})
	if !errors.As(err, &refusal) || refusal.Code != 406 || !strings.Contains(refusal.Text, "low on memory: the new binding got only 1 ") {
		t.Errorf("the copy returns %v, want 406 with the alarm and the count", err)
	}
	if stored := c.Messages("q"); copied != 1 || stored != 1 {
		t.Errorf("%d messages are counted and %d are stored, want 1 and 1", copied, stored)
	}
}
