// Package amqpcommands has the commands that speak AMQP 0-9-1. The commands "publish" and "consume" use
// package client, so they switch to another broker if they lose their broker. The command "get" and
// the commands for queues, exchanges and bindings (topology.go) use one plain connection. connect.go
// opens both kinds of connection. The commands that take messages remove each only once it is safe in
// its sink (sink.go).
package amqpcommands
