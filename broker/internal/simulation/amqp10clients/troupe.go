// Package amqp10clients has the simulated clients of AMQP 1.0. They hold the brokers to
// docs/messaging/amqp10.md.
//
//	a small library that checks each frame       connection.go, login.go, session.go, link.go, transfer.go
//	its values, and the positions of fields      values.go, fields.go
//	the actors that the ledger judges            sender.go, receiver.go, reader.go
//	the actor that checks all other features     tourist.go, scenes_*.go
//
// An actor's goroutine owns its connection, and handles frames only while it waits. The end of a
// connection is sticky: every later call returns at once, and every later check passes. So a scene
// reads as a script, although a fault may interrupt it anywhere.
package amqp10clients

import "github.com/mirrormq/mirrormq/broker/internal/simulation/stage"

const (
	acceptedUnderAFault stage.Event = "AMQP 1.0: a message is accepted although a fault met it"
	sentAgain           stage.Event = "AMQP 1.0: a message without a promise is sent again"
	abortedTransfer     stage.Event = "AMQP 1.0: a transfer is aborted"
	settledByBroker     stage.Event = "AMQP 1.0: a broker settles an outcome"
	drainedUnderAFault  stage.Event = "AMQP 1.0: a drain ends on a link that a fault has met"
	detachedUnsettled   stage.Event = "AMQP 1.0: a link detaches with unsettled messages"
	resumedStream       stage.Event = "AMQP 1.0: a reader continues after its last offset"
)

// Troupe has two senders, a receiver, a reader of streams, and a tourist.
var Troupe = stage.Troupe{
	Name: "amqp10",
	Events: []stage.Event{
		acceptedUnderAFault, sentAgain, abortedTransfer, settledByBroker, drainedUnderAFault, detachedUnsettled, resumedStream,
	},
	Cast: func(a *stage.Actor) {
		a.Play("amqp10-sender", playSender)
		a.Play("amqp10-sender", playSender)
		a.Play("amqp10-receiver", playReceiver)
		if len(a.Streams) > 0 {
			a.Play("amqp10-reader", playReader)
		}
		a.Play("amqp10-tourist", playTourist)
	},
}
