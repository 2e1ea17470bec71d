// Package declare serves a client's requests that declare, bind, purge and delete queues and exchanges. It makes
// RabbitMQ's checks in RabbitMQ's order, because clients recognize the errors.
//
// An exchange of the type x-recent-history keeps its latest messages, its history, in a hidden history queue. A new
// binding from that exchange gets a copy of the history, which is called a replay.
//
// A change waits for other brokers, and must not hold up the connection's other channels. So a request takes two
// steps:
//
//  1. Its method checks the rights and the arguments against the local topology, and returns a refusal at once.
//  2. Channel.Run makes the change on another goroutine, which then calls the request's callback.
package declare
