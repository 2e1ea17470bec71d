// Package answers serves the temporary queues of one vhost during a migration. A temporary queue is
// exclusive or auto-delete. It belongs to a client, so the migration neither copies nor bridges it.
//
// The package declares an inbox for such a queue on the other side. An inbox is an exclusive queue with
// a name of ours. The [Relay] consumes the inbox, and publishes each message to the client's queue:
//
//	one side                              the other side
//	client's queue ◀────── Relay ◀────── inbox ◀────── publishers
//
// There are two kinds of inboxes:
//
//   - A shadow has the bindings of a subscriber's queue. The relay finds subscribers by listing both
//     sides at intervals (catalog.go).
//   - A reply inbox has no bindings. The relay declares it when a request passes, and puts its name
//     into the request's reply_to (request.go).
//
// Messages pass at most once, because an inbox disappears with the relay's connection. They can't travel
// in circles: the relay publishes only through the default exchange, and no shadow is bound to that
// exchange.
package answers
