// Package stompclients has the simulated clients of STOMP 1.0 to 1.2. They follow docs/messaging/stomp.md.
//
//	link.go          one connection, over TCP or WebSocket
//	session.go       the receipts that a connection awaits, and what each of them promises
//	program.go       a program that connects again and again, and the messages that it sends
//	consumers.go     its work on queues and streams
//	subscription.go  its deliveries, and their acks
//	transaction.go   its transactions
//	tourist.go       plays the scenes of scenes_*.go, on queues of their own, with guest.go
package stompclients

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// The rare events of the clients.
const (
	coveredByAck        stage.Event = "STOMP: an ACK's receipt covers messages without receipts"
	coveredByDisconnect stage.Event = "STOMP: DISCONNECT's receipt covers messages without receipts"
	coveredUnderFault   stage.Event = "STOMP: a receipt that covers earlier frames meets a fault"
	coverRefused        stage.Event = "STOMP: a receipt that covers earlier frames is refused"
	sendRefused         stage.Event = "STOMP: a SEND's receipt is refused"
	committedUnderFault stage.Event = "STOMP: a COMMIT meets a fault, and succeeds"
	acksAborted         stage.Event = "STOMP: ABORT discards acks"
	transactionLeft     stage.Event = "STOMP: a connection ends within a transaction"
	streamResumed       stage.Event = "STOMP: a reader of a stream goes on at its offset"
)

// Troupe has two publishers, a worker that consumes and publishes, a reader of streams, and a tourist.
var Troupe = stage.Troupe{
	Name: "stomp",
	Events: append(sceneEvents(),
		coveredByAck, coveredByDisconnect, coveredUnderFault, coverRefused, sendRefused, committedUnderFault,
		acksAborted, transactionLeft, streamResumed,
	),
	Prepare: declareFullQueue,
	Cast:    cast,
}

// role says what a program does on each connection.
type role struct {
	name string
	work func(*program, *session)
}

var roles = []role{
	{"stomp-publisher", (*program).publish},
	{"stomp-script", (*program).sendAndLeave},
	{"stomp-worker", (*program).consume},
	{"stomp-reader", (*program).read},
}

func cast(a *stage.Actor) {
	a.Play("stomp-tourist", tour)
	for _, r := range roles {
		a.Play(r.name, func(a *stage.Actor) {
			p := &program{Actor: a, routes: a.Routes, offsets: map[*ledger.Queue]uint64{}}
			for a.Working() {
				p.connect(r.work)
				a.Rest(0, 50*time.Millisecond)
			}
		})
	}
}
