// Package messages has the commands that speak AMQP 0-9-1. publish and consume use package client,
// so they continue at another broker if theirs is lost. get, and the commands for queues, exchanges
// and bindings (topology.go), use one plain connection. connect.go opens both kinds.
package messages
