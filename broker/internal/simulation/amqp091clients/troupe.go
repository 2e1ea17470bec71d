// Package amqp091clients has the simulated clients of AMQP 0-9-1.
//
// The files socket.go, connection.go, channel.go and deliveries.go are a small client library, which
// fails the run if a broker breaks the protocol. One goroutine owns a connection, and handles the broker's
// frames only while it waits. No request has a timeout: a broker that sends heartbeats must answer at
// last, or the run finds the actor stuck.
//
// Each other file has one actor. The tourist's scenes are in the files scenes_*.go.
package amqp091clients

import "github.com/mirrormq/mirrormq/broker/internal/simulation/stage"

const (
	confirmedAcrossFault stage.Event = "0-9-1: a confirm for several queues follows a fault"
	committedAcrossFault stage.Event = "0-9-1: a commit for several queues follows a fault"
	commitInDoubt        stage.Event = "0-9-1: a commit gets no answer"
	rolledBack           stage.Event = "0-9-1: a transaction with publishes and acks is rolled back"
	producerWentOn       stage.Event = "0-9-1: an idempotent producer repeats a message on a new connection"
	plainRepeat          stage.Event = "0-9-1: a publisher repeats a message"
	unblocked            stage.Event = "0-9-1: an alarm blocks a publisher, and ends"
	ackedAcrossFault     stage.Event = "0-9-1: a consumer holds a message across a fault, and acks it"
	recovered            stage.Event = "0-9-1: a consumer recovers its messages"
	gotMessage           stage.Event = "0-9-1: basic.get returns a message"
	listenedAcrossFault  stage.Event = "0-9-1: a consumer without acks outlasts a fault"
	readerWentOn         stage.Event = "0-9-1: a stream's reader goes on at its offset"
	auditedAfterFault    stage.Event = "0-9-1: a moving queue gives the right answer after a fault"
)

// Troupe plays AMQP 0-9-1.
var Troupe = stage.Troupe{
	Name: "amqp091",
	Events: []stage.Event{
		confirmedAcrossFault, committedAcrossFault, commitInDoubt, rolledBack, producerWentOn, plainRepeat,
		unblocked, ackedAcrossFault, recovered, gotMessage, listenedAcrossFault, readerWentOn, auditedAfterFault,
	},
	Prepare: prepare,
	Cast:    cast,
}

func cast(a *stage.Actor) {
	play := func(role string, run func(*program)) {
		a.Play("amqp091-"+role, func(a *stage.Actor) {
			p := &program{Actor: a}
			defer p.sockets.Wait()
			run(p)
		})
	}
	play("publisher", playPublisher)
	play("producer", playProducer)
	play("transactor", playTransactor)
	play("consumer", playConsumer)
	play("listener", playListener)
	play("tourist", playTourist)
	if a.MovesQueues {
		play("auditor", playAuditor)
	}
	if len(a.Streams) > 0 {
		play("reader", playReader)
	}
}
