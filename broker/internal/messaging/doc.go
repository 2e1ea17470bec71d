// Package messaging serves a broker's clients, whatever protocol they speak. It owns publishing and
// confirms, consuming, settling, transactions, declaring, permissions, memory, alarms, limits, and the
// list of connections with their figures. It knows no frames, and it does not know which broker leads a
// queue's group. Tables, message properties and errors have the form of package amqp.
//
// Package broker creates one Service and supplies its dependencies (backend.go). A protocol owns the
// sockets, parses the input, and encodes the output.
//
// # Terms
//
//   - A group is a replicated log that holds queues, and an op is one change in that log. A group whose id is at
//     least entry.Volatile is the exception: it holds one broker's in-memory queues, and has no log.
//   - A publish's route lists its queues. A target is the part of a route that lies in one group.
//   - A late publish is one that the reader handles after its connection has begun to close. The client may have
//     sent it without knowing of the close, so some channels accept it: see Channel.TakesLatePublishes.
//   - A publish is unrefreshed if this broker could not bring its topology up to date in time. Its route may lack a
//     queue, so the client must not be told that the publish is stored. A route is unproved while the broker is still
//     checking that its topology is up to date.
//   - An idempotent producer gives its publishes sequence numbers above 0, so that a group can drop a retry.
//   - A submission is early if a standalone broker applies it before its fsync. It is provisional if it has
//     completed before the disks of a majority have it.
//   - A relocation begins with a hold, which pauses the publishes to the queue. During the hold, the field Next of
//     the queue's record in the topology names the new group. The field Arrival changes when the queue switches
//     groups.
//   - A consumer pulls if it gets only as many messages as its client has asked for, as in AMQP 1.0.
//   - The sections of a message are what a client of AMQP 1.0 has sent besides the body.
//   - A stream stores its messages in chunks. A pump is the goroutine that reads a stream for one consumer.
//   - An alarm says that memory or disk space is short. It blocks publishers.
//   - A consumer's credit is the number of further deliveries that its group or its pump may queue for it.
//   - The writer holds a delivery back if it may not send it yet, and goes on with other output: see stale.go.
//   - A connection stalls while it waits for something inside this broker, such as memory or a group.
//
// # How a protocol uses the package
//
// The protocol implements Peer for each connection, and Sink for each channel (protocol.go). After the
// login it calls Service.Connect and Connection.Start. Its reader then runs this loop, and holds the
// connection's CPUSlot except while it waits for input:
//
//	for {
//		if no input is buffered { c.Flush() }
//		read the next request; if Peer.Interrupt ends the read, call c.Attend()
//		if c.State() != Running { c.Release(); leave the loop, perhaps after late publishes }
//		if the request is a publish, or a piece of one { c.ExpectPublish() }
//		if c.MustPause() { c.Pause(…) }
//		ch.Await(), then call the request's method on ch, ch.Publisher or ch.Declarer
//	}
//	c.End(…)
//
// The protocol checks that names and routing keys have at most 255 bytes, that amqp.AppendTable accepts
// each table, and that a message's properties fit into one frame of AMQP 0-9-1. Package inprocess is the
// shortest example, but it reads no socket. Package amqp091server has the whole loop, in connection.read.
//
// The files of the requests:
//
//	queues, exchanges, bindings   package declare; catalog.go for lookups; subscriber.go for slow subscribers
//	publishes and confirms        publish.go, confirms.go, assembly.go; producers.go for idempotent producers
//	consumers and Get             consume.go, prefetch.go, get.go; identity.go for exactly once
//	a right that is revoked       revocation.go
//	acks, nacks, rejections       settle.go; handout.go for a message that comes again after its ack
//	a close                       channel.go, closing.go; unstored_acks.go for the acks that it waits for
//	transactions                  tx.go; tx_receipt.go for the ack of another channel's delivery
//	streams                       stream_consumer.go, stream_requests.go, stream_protocol.go; package streams
//
// # Adding a protocol
//
// A protocol is a codec in internal/wire and a server in broker/internal/protocol. Package stompserver has a whole
// reader, and package mqttserver shows a protocol with replicated state. Package broker says how to add the listeners.
//
//	to                                            use
//	serve a socket, and check the login           transport.Protocol, transport.Socket, login.SASL
//	read over TCP or WebSocket                    transport.Conn, if no handshake closes the connection
//	give up a handshake after Service.Connect     Connection.Withdraw
//	promise that all earlier input is stored      Connection.AwaitStored and TakeRefused
//	answer each publish after its confirm         transport.Unconfirmed
//	give credit apart from settling               Puller and Channel.SetCredit
//	number frames in the order of the output      Connection.SendInOrder
//	report a request's error                      Connection.Flush and Explain, and then Fail
//	send heartbeats, and detect a silent client   transport.Heartbeat
//	close in its own way                          transport.Ending, Connection.End
//
// A connection needs at least one channel, and channels follow the rules of AMQP 0-9-1:
//
//   - A publish is stored only when Sink.AppendAck says so, which needs Channel.EnableConfirms. Confirms can come out
//     of order, and one can cover several publishes.
//   - A publish that reaches no queue is confirmed too. If it is mandatory, Sink.AppendReturn comes first.
//   - A channel has confirms or transactions, never both.
//   - A cumulative ack covers all consumers of a channel. For cumulative acks per subscription, give each
//     subscription a channel.
//   - Cancelling a consumer keeps its unacked messages. Closing the channel requeues them, and only those that
//     Sink.AppendDelivery has seen count as failed.
//
// The new protocol also needs a troupe in package simulation, and a column in the table of package limits.
//
// # The parts of a connection
//
// A Connection (connection.go) passes the protocol's calls on to its parts, and orders the steps that need several.
// Each part owns its state, and has the file of its name, or a package.
// The reader, which is the protocol's goroutine, owns these parts:
//
//	readerSlot         the reader's CPU slot, and all its waits (cpu_slot.go)
//	access.Checker     what the user may do, and when the login expires
//	routing.Router     which queues a publish goes to, with a cache
//	routing.Verifier   whether the routes have the other brokers' latest changes
//	producers          the names of idempotent producers
//	submitter          the ops that wait for the next flush, in one groupBuffer for each group
//	tally              the counts that are not in the shared counters yet
//	quota              the connection's place within the limits on connections and channels
//
// All goroutines of the connection share the other parts. These change in step with the output, and so use the outbox's lock:
//
//	outbox.Outbox   the ordered output, and the reasons for which the reader pauses
//	inFlight        the submissions and dead letters that wait for their groups
//	consumerSet     the consumers, their deliveries and their ends
//	clientAlarm     whether an alarm blocks the client
//	counters        the figures of the connection and its channels
//
// These have a lock of their own, or need none:
//
//	clientInfo        the client's names and settings, which never change (client.go)
//	lifecycle         the state, and the ways to leave the state Running
//	channelSet        the channels
//	supervisor        ends overdue consumers, and those whose queues are deleted
//	stalls            notices that the client hangs up while its socket is not read
//	holding           the memory of unfinished messages and transactions
//	quorumWatch       the missing brokers that hold up publishes
//	exclusiveQueues   whether queues end with the connection
//
// A part points only to the parts that it needs. These are the main arrows:
//
//	Verifier -> Router -> Checker -> submitter -> readerSlot -> stalls -> lifecycle -> Outbox
//	submitter -> inFlight, consumerSet -> counters, Outbox
//	writer -> stalls -> holding
//	supervisor, quota -> channelSet, consumerSet
//
// One arrow points back: a submission uses the Verifier to check its routes before it is answered.
//
// # The parts of a channel
//
// A Channel (channel.go) runs one request at a time, and starts and ends its consumers. Its other jobs have parts:
//
//	Publisher          the arriving publish, and the confirm tags
//	declare.Declarer   the requests that change the topology
//	transactions       the open transaction (tx.go)
//	unacked            the deliveries that the client has not settled
//	prefetch           the limits on those deliveries
//	rejections         the rejected messages that wait for dead-lettering
//	tracer             the traced messages (traces.go)
//
// # Output
//
// All output of a connection passes through one queue, the outbox, because clients rely on its order. A
// consumer's start precedes its first delivery, its end follows the last one, and a returned message
// precedes its confirm. The outbox holds references to messages, and bytes that the protocol has encoded.
// It never looks into those bytes.
//
// # Goroutines of a connection
//
//	reader      The protocol's goroutine. It owns the parts above and the channels, and
//	            handles all requests that need not wait.
//	writer      writer.run. It owns the struct writer, and the fields of consumer that are
//	            marked as owned by the writer.
//	a request   Channel.run starts a goroutine for a request that waits for the topology or a
//	            group. That goroutine owns the channel until the request is done.
//	groups      Each group's goroutine calls consumerSet.deliver, submission.complete and other
//	            callbacks. The callbacks change only state that a mutex guards, and never block.
//
// Mutexes guard the state that these goroutines share:
//
//	the outbox's lock   the outbox, the parts that share its lock, and their state in each channel
//	channelSet.mu       a connection's channels
//	submitter.buffers   the map of a connection's groupBuffers
//	unacked.mu          a channel's unacked deliveries: the writer adds and the reader removes them
//	channelTraces.mu    a channel's traced messages; only the sinks of traces run under it
//	budget.Budget.mu    the connections that wait for memory, or for room in one group's window
//	connections.mu      the broker's open connections
//
// The lock order is: connections or submitter.buffers, then outbox, then unacked or a budget, then channelTraces.
//
// # A publish, until its confirm
//
//  1. Publisher.BeginPublish looks up the queues with the connection's router (package routing).
//  2. SetProperties checks the properties, and AddBody takes the body. enqueue appends the
//     message as an op to the groupBuffer of each target group (group_buffer.go). If the body
//     comes in one piece, this is the only time that it is copied.
//  3. At the next Flush, or when 256 KiB of ops have accumulated, the ops of each group become one
//     submission (groupBuffer.submit, submission.go).
//  4. When the ops are applied and enough disks have them (the ack quorum), the group calls
//     submission.complete, and inFlight.complete records the outcome in the channel's confirms.
//     If the ack quorum is below the majority, the group makes the call as soon as that quorum is
//     reached, before the commit.
//  5. The writer takes the confirms from the outbox, and one ack covers as many as it can (package
//     confirmed).
//
// # A delivery
//
//  1. The group calls consumerSet.deliver (consumer_set_deliveries.go), which queues references to the messages.
//  2. writer.encode (writer.go) reads the body, gives the delivery its tag, adds it to the
//     channel's unacked deliveries and lets the Sink append it to the buffer. If the process has been
//     paused, writer.encode first checks that the channel still owns the message (stale.go).
//  3. writer.flush passes the buffer to Peer.Write.
//  4. writer.credit returns credit to the group, which then delivers more. For a no-ack consumer,
//     returning the credit also settles the messages.
//
// # An ack, nack or reject
//
//  1. Settle removes the deliveries from Channel.unacked.
//  2. channelQueue.settle (channel_queue.go) collects them by queue and Outcome.
//  3. The next Flush submits them: channelQueue.appendOps makes one op for the acked and one for the
//     requeued messages. Rejected messages go to the dead-letter worker if the queue has a
//     dead-letter exchange. Otherwise they are deleted like acked messages.
//
// # Back-pressure
//
// If a client sends more than the broker can handle, the reader waits, and TCP flow control stops the
// client. The reader waits in these places:
//
//	groupBuffer.submit       while the connection has 8 MiB or 256 submissions in flight, or all
//	                         connections together have 16 MiB or 1024 submissions in flight to one
//	                         group (each connection may always have one small submission in flight)
//	groupBuffer.deadLetter   while too many of the client's rejected messages await dead-lettering
//	Connection.Pause         while the client has more than 4 MiB of unread confirms, returns and
//	                         replies, or from a publish during an alarm until that alarm ends
//	holding.awaitContents    until there is room for a large message that has begun to arrive
//	                         (holding.go)
//	inputBudget.Await        until there is room for the buffer of a frame (input_memory.go)
//
// The group stops delivering to a consumer once consumer.maxUnwritten deliveries are waiting to be
// written to the socket. The writer waits for memory before it reads a large body (writer_large.go,
// stream_large.go, body.go). It keeps less for each client while many don't read (output_memory.go).
// A connection that is being closed never waits.
//
// The socket is not read while the reader waits, so a timer checks whether the client has closed the
// socket (stalls.go). Once a client has disconnected, its resources are released and it no longer counts
// toward any limit (Connection.leave).
//
// Only a limited number of connections run at a time. To run, a reader or writer needs a slot, which
// is a turn to use a CPU (package slots). The reader and the writer release their slots whenever they
// wait.
package messaging
