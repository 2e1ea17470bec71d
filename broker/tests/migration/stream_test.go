package migration

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestAStreamComesEmptyAndHoldsNoFinishUp(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("log", amqp091.Table{"x-queue-type": "stream", "x-max-age": "7D"})
	old.PublishRange("log", 0, 3)
	bt.ExpectAnswer(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200, "These streams come empty")
	s.start()
	fill(t, s.here, "log", 1)
	s.request("drain")
	if m := s.awaitStep(apitypes.StepReady); len(m.Queues) > 0 {
		t.Errorf("the migration has the bridges %+v, want none", m.Queues)
	}
	old.ExpectReady("log", 3)
	here.ExpectReady("log", 1)
}
