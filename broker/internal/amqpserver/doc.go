// Package amqpserver is the AMQP 0-9-1 side of a broker: it serves the connections of
// RabbitMQ's clients. It owns connections and channels, and for each channel the unacked
// deliveries, the outstanding confirms and the open transaction. It does not know where a
// queue's group is led.
//
// Package broker makes a Server and gives it what it needs of the rest: a Metadata (the
// topology and the queues), a Group for each queue group (package gateway) and Bodies,
// which read messages' bodies (package bodies).
//
// # Where a method is handled
//
// The handler of class.method is called classMethod. methods.go calls it.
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
//	a queue goes to another group           moves.go
//
// # Goroutines of a connection
//
//	reader      connection.serve. It owns the connection, its channels and its
//	            groupBuffers, and handles all methods that need not wait.
//	writer      writer.run. It owns the writer and the consumers' fields that say so.
//	a method    channel.run starts it for a method that waits for the topology or a group.
//	            It owns its channel until it is done. The reader serves other channels.
//	groups      call groupBuffer.deliver, submission.complete and other callbacks. These
//	            change only what a mutex guards, and never block.
//	a timer     heartbeat.beat.
//
// A mutex guards what several of them use:
//
//	outbox.mu         what the writer is to write, what the reader waits for, and the
//	                  connection's consumers and open channels
//	unacked.mu        a channel's unacked deliveries: the writer adds, the reader takes
//	sharedWindow.mu   the connections that wait for room in one group's window
//	connections.mu    the broker's open connections
//
// Who needs two locks them in this order: connections, outbox, then one of the others.
//
// # A publish, until its confirm
//
//  1. basicPublish (publish.go) looks up the queues in the connection's routeCache
//     (route.go).
//  2. contentHeader checks the properties, contentBody takes the body. enqueue appends the
//     message as an op to the groupBuffer of each of its groups (group_buffer.go). For a
//     body of one frame this is the only copy.
//  3. When no further frame can be read without waiting, or 256 KiB of ops have come
//     together, connection.flush hands the ops of each group over as one submission
//     (groupBuffer.submit, submission.go).
//  4. When the ops are applied and their ack quorum holds, the group calls
//     submission.complete, which marks the publishes in the channel's confirms. With an ack
//     quorum below the majority it does so as soon as the quorum holds, before the commit.
//  5. The writer takes them from the outbox, and confirms.appendFrames makes one basic.ack
//     of as many as it can.
//
// # A delivery
//
//  1. The group calls groupBuffer.deliver (delivery.go), which puts references to the
//     messages into the outbox.
//  2. writer.encode (writer.go) reads the body, gives the delivery its tag, adds it to the
//     channel's unacked deliveries and appends its frames to the buffer. After a pause of
//     the process it first asks whose the message is (stale.go).
//  3. writer.flush writes the buffer to the socket.
//  4. writer.credit tells the group, which then delivers more. For a consumer without acks
//     this settles the messages.
//
// # An ack, nack or reject
//
//  1. basicAck, basicNack and basicReject (ack.go) take the deliveries out of unacked.
//  2. channelQueue.settle (channel_queue.go) collects them by queue and disposition: acked,
//     requeued or rejected.
//  3. The next connection.flush submits them: channelQueue.appendOps makes an op of the acked
//     and one of the requeued messages. Rejected ones go to the dead-letter worker if the
//     queue has a dead-letter exchange, and count as acked if not.
//
// In tx mode publishes, acks and so on wait in the channel's transaction (tx.go).
//
// # Back-pressure
//
// A client that causes more than the broker can take is not read, until TCP stops it. The
// reader waits in these places:
//
//	groupBuffer.submit       for its own submissions in flight (8 MiB, 256), and for those of
//	                         all connections to the group (16 MiB, 1024; one each is free)
//	groupBuffer.deadLetter   for its rejected messages that are not dead-lettered yet
//	outbox.awaitReadable     while more than 4 MiB of confirms, returns and answers are not
//	                         read by the client, or while an alarm blocks publishers
//	connection.awaitContents until there is room for a large message that begins to arrive
//	                         (held.go)
//
// Deliveries are bounded by consumer.maxUnwritten: the group stops delivering. The writer
// waits for memory before it reads a large body (writer.awaitBodies). A connection that is
// being closed never waits.
//
// Nobody reads the socket while the reader waits, so a timer looks whether the client has
// closed it (stalls.go). Heartbeats count meanwhile (heartbeat.isAlive). A client that has left
// holds nothing and counts for no limit (connection.leave).
//
// Only some connections work at a time (package slots). Reader and writer give up their
// slot whenever they wait.
package amqpserver
