// Package amqp091server serves the clients of AMQP 0-9-1, which are RabbitMQ's clients. It owns the handshake,
// frames, the numbers of channels, and the handshakes that close channels and connections. Package
// transport has the sockets, and package messaging does everything that the methods ask for.
//
//	a new socket                      server.go; in_process.go for links
//	connection.start to open-ok       handshake.go
//	the reader's loop, channel.open   connection.go
//	the methods of a channel          methods.go, publish.go, channel.go
//	a basic.cancel without answer     cancels.go
//	all output                        output.go
//	connection.close                  closing.go, late_publishes.go
//
// Each connection has one goroutine here, the reader (connection.serve), and a timer for heartbeats. The
// goroutines of package messaging call the methods in output.go.
package amqp091server
