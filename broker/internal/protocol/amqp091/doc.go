// Package amqp091 is the AMQP 0-9-1 side of a broker: it serves the connections of
// RabbitMQ's clients. It owns connections and channels, and for each channel the unacked
// deliveries, the outstanding confirms and the open transaction. It does not know which broker
// leads a queue's group.
//
// Package broker creates a Server and supplies its dependencies: a Metadata (the topology and the
// queues), a Group for each queue group (package gateway), and readers of message bodies (the type
// Bodies and package bodies).
//
// # Method handlers
//
// The handler of an AMQP method has the method's name: basicPublish handles basic.publish.
// methods.go calls the handlers.
//
//	connection.*                            handshake.go, connection.go, closing.go
//	connection.blocked, unblocked           blocked.go
//	channel.*                               channel.go
//	exchange.*                              exchange_methods.go
//	queue.*                                 queue_methods.go
//	basic.publish, return                   publish.go
//	basic.ack, nack, reject, recover        ack.go
//	basic.consume, cancel                   consume.go
//	basic.get                               get.go
//	basic.qos                               prefetch.go
//	confirm.select, and basic.ack, nack     confirms.go
//	  to publishers
//	tx.*                                    tx.go
//	relocation of a queue (not a method)    relocation.go
//	idempotent producers (not a method)     producer.go
//	exactly once for links (not a method)   identity.go
//
// # Goroutines of a connection
//
//	reader      connection.serve. It owns the connection, its channels and its
//	            groupBuffers, and handles all methods that need not wait.
//	writer      writer.run. It owns the struct writer, and the fields of consumer that are
//	            marked as owned by the writer.
//	a method    channel.run starts a goroutine for a method that waits for the topology or a
//	            group. That goroutine owns the channel until the method is done. Meanwhile
//	            the reader serves other channels.
//	groups      Each group's goroutine calls groupBuffer.deliver, submission.complete and other
//	            callbacks. The callbacks change only state that a mutex guards, and never block.
//	a timer     It runs heartbeat.beat.
//
// Mutexes guard the state that these goroutines share:
//
//	outbox.mu         the pending output, the conditions that block the reader, and the
//	                  connection's consumers and open channels
//	unacked.mu        a channel's unacked deliveries: the writer adds and the reader removes them
//	sharedWindow.mu   the connections that wait for room in one group's window
//	connections.mu    the broker's open connections
//
// The lock order is: connections, outbox, then one of the others.
//
// # A publish, until its confirm
//
//  1. basicPublish (publish.go) looks up the queues in the connection's routeCache
//     (route.go).
//  2. contentHeader checks the properties, and contentBody takes the body. enqueue appends the
//     message as an op to the groupBuffer of each target group (group_buffer.go). If the body
//     fits into one frame, this is the only time that it is copied.
//  3. When no further frame can be read without waiting, or 256 KiB of ops have
//     accumulated, connection.flush hands the ops of each group over as one submission
//     (groupBuffer.submit, submission.go).
//  4. When the ops are applied and enough disks have them (the ack quorum), the group calls
//     submission.complete, which records the outcome of the publishes in the channel's confirms.
//     If the ack quorum is below the majority, the group makes the call as soon as that quorum is
//     reached, before the commit.
//  5. The writer takes the confirms from the outbox, and confirms.appendFrames covers as many as
//     it can with one basic.ack.
//
// # A delivery
//
//  1. The group calls groupBuffer.deliver (delivery.go), which puts references to the
//     messages into the outbox.
//  2. writer.encode (writer.go) reads the body, gives the delivery its tag, adds it to the
//     channel's unacked deliveries and appends its frames to the buffer. If the process has been
//     paused, writer.encode first checks that the channel still owns the message (stale.go).
//  3. writer.flush writes the buffer to the socket.
//  4. writer.credit returns credit to the group, which then delivers more. For a no-ack consumer,
//     returning the credit also settles the messages.
//
// # An ack, nack or reject
//
//  1. basicAck, basicNack and basicReject (ack.go) remove the deliveries from channel.unacked.
//  2. channelQueue.settle (channel_queue.go) collects them by queue and disposition: acked,
//     requeued or rejected.
//  3. The next connection.flush submits them: channelQueue.appendOps makes one op for the acked
//     and one for the requeued messages. Rejected messages go to the dead-letter worker if the
//     queue has a dead-letter exchange. Otherwise they are deleted like acked messages.
//
// In tx mode, publishes, acks and so on wait in the channel's transaction (tx.go).
//
// # Back-pressure
//
// If a client sends more than the broker can handle, the broker stops reading the client's socket,
// and TCP flow control stops the client. The reader waits in these places:
//
//	groupBuffer.submit       while the connection has 8 MiB or 256 submissions in flight, or all
//	                         connections together have 16 MiB or 1024 submissions in flight to one
//	                         group (each connection may always have one submission in flight)
//	groupBuffer.deadLetter   while too many of the client's rejected messages await dead-lettering
//	outbox.awaitReadable     while the client has more than 4 MiB of unread confirms, returns and
//	                         replies, or while an alarm blocks publishers
//	connection.awaitContents until there is room for a large message that has begun to arrive
//	                         (held.go)
//
// The group stops delivering to a consumer once consumer.maxUnwritten deliveries are waiting to be
// written to the socket. The writer waits for memory before it reads a large body (writer_large.go).
// A connection that is being closed never waits.
//
// The socket is not read while the reader waits, so a timer checks whether the client has closed the
// socket (stalls.go). Heartbeats are still monitored (heartbeat.isAlive). Once a client has
// disconnected, its resources are released and it no longer counts toward any limit
// (connection.leave).
//
// Only a limited number of connections run at a time. To run, a reader or writer needs a slot, which
// is a turn to use a CPU (package slots). The reader and the writer release their slots whenever they
// wait.
package amqp091
