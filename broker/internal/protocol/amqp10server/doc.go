// Package amqp10server serves the clients of AMQP 1.0, as RabbitMQ 4 does (docs/messaging/amqp10.md). Package amqp091server
// reads the protocol header on the AMQP ports, and hands these clients over. Package messaging moves the messages,
// and package convert translates them.
//
//	SASL and open                      login.go
//	the reader's loop, and close       connection.go
//	begin, end, a session's windows    session.go, window.go
//	attach, detach, a link's errors    link.go, address.go
//	a client's messages, and outcomes  incoming.go, publish.go, outcomes.go
//	a client's consumer, and settling  outgoing.go, unsettled.go, filters.go
//	the management node                management.go, requests.go
//	frames with a message              output.go
//	errors that clients retry          recovery.go
//	the positions of fields            fields.go
//
// Each link has a channel of package messaging. The broker answers with the channel numbers and the handles that
// the client has chosen.
//
// # Owners
//
// The reader owns the connection, the sessions and the links. The numbers of outgoing transfers depend on the order
// of the output, so the connection's writer owns them (type output). The reader reaches that state only through
// Connection.SendInOrder.
//
// # A closed window
//
// A session without room in the client's window gets no delivery, and package messaging holds its references
// back. Of a message that has begun, up to maxBacklog bytes are copied into the session's backlog. Package messaging
// loads the rest again later. Other sessions go on.
package amqp10server
