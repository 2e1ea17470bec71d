package migration

import (
	"errors"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// The subtests share the old broker. Each migrates a vhost of its own to a broker of its own.
func TestTheWayBackWorksFromEachStep(t *testing.T) {
	needPrograms(t)
	t.Parallel()
	steps := allSteps[:len(allSteps)-1]
	if testing.Short() {
		steps = []string{apitypes.StepBridge}
	}
	rabbit := startRabbitMQ(t)
	for _, step := range steps {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			vhost, old := "from-"+step, &site{t: t, brokers: rabbit.brokers}
			o := newOperator(t, old, startSite(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, 1))
			o.options = append([]string{"--vhost", vhost}, shortWaits...)
			old.addVhost(vhost)
			o.addBacklog(vhost, 4, 250)
			o.addFlow(vhost, nil, goPublisher, pythonConsumer, publisher)
			o.addFlow(vhost, quorum, pythonPublisher, goConsumer, consumer)
			o.goBackFrom(step, vhost)

			o.moveOneOfEach(oldSide)
			o.moveOneOfEach(oldSide)
			o.note("all clients have returned")
			o.begin().succeed()
			o.finish(oldSide, "--back", "--finish")
			old.awaitNoHelpers(vhost)
		})
	}
}

// goBackFrom leads the migration to a step, and turns it back there.
func (o *operator) goBackFrom(step, vhost string) {
	o.t.Helper()
	start := o.from(mover, "--yes", "--detach")
	if step == apitypes.StepMake {
		o.beginAndHold(step, start...).succeed()
		o.turnBack()
		return
	}
	o.begin(start...).succeed()
	o.awaitStep(apitypes.StepBridge)
	o.moveOneOfEach(newSide)

	// The old broker has never seen this queue, but must end up with its messages.
	late := &queue{vhost: vhost, name: "made-since"}
	o.backlog = append(o.backlog, late)
	o.with(newSide, vhost, late.declare)
	o.with(newSide, vhost, func(channel *amqp091.Channel) error { return late.fill(channel, 100) })

	switch step {
	case apitypes.StepDrain:
		// The drain can't end while a client at the old broker holds an unacked message.
		o.with(oldSide, vhost, func(channel *amqp091.Channel) error {
			if _, got, err := channel.Get(o.backlog[0].name, false); err != nil || !got {
				return errors.Join(err, errors.New("got no waiting message from the old broker"))
			}
			o.begin("--drain", "--detach").succeed()
			o.await("a part of the backlog has moved", func(m apitypes.Migration) bool { return m.Step == step && movedBacklog(m) > 0 })
			o.turnBack()
			return nil
		})
	case apitypes.StepCompare, apitypes.StepReady:
		o.moveOneOfEach(newSide)
		o.awaitStep(step)
		o.turnBack()
	default:
		o.turnBack()
	}
}

func (o *operator) turnBack() {
	o.t.Helper()
	o.begin("--back", "--detach").succeed()
	o.gate.open()
	o.await("the way back", func(m apitypes.Migration) bool { return m.Back })
}
