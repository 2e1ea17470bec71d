package simulation

import (
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// libraryTroupe publishes with RabbitMQ's library, and waits for each confirm. So every run has messages,
// whatever other troupes it has.
var libraryTroupe = stage.Troupe{Name: "library", Cast: func(a *stage.Actor) { a.Play("library", publishWithLibrary) }}

func publishWithLibrary(a *stage.Actor) {
	for a.Working() {
		socket, err := a.Dial(stage.AMQP)
		if err != nil {
			continue
		}
		a.Tell("has lost its connection: %v", publishOn(a, socket))
		socket.HangUp()
		a.Rest(0, 100*time.Millisecond)
	}
}

func publishOn(a *stage.Actor, socket *stage.Socket) error {
	// The library holds a mutex while it writes, so the write must not wait: the socket gets one small
	// message at a time, and doesn't misbehave.
	if err := socket.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return err
	}
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if err := channel.Confirm(false); err != nil {
		return err
	}
	publisher := a.Ledger.Publisher(a.Name)
	for a.Working() {
		// Fewer messages are larger, so that the logs still rotate, and absent brokers still need checkpoints.
		m := publisher.Send(stage.Pick(a, a.Routes), a.IntN(min(max(a.Pace.Stretch, 1), 4)*10<<10))
		m.Transient()
		confirm, err := channel.PublishWithDeferredConfirm("amq.topic", m.Route().Key, false, false, amqp091.Publishing{Body: m.Body()})
		if err != nil {
			return err
		}
		if confirm.Wait() {
			m.Promised()
			a.Progress()
		}
		a.Rest(a.Gap(200 * time.Millisecond))
	}
	return connection.Close()
}
