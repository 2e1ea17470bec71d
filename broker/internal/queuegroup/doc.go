// Package queuegroup is one group of queues on one broker: the replicated state, and, while
// this broker leads the group, the consumers of all brokers and what they are delivered.
//
// A group's queues share one raft log. Each broker with a copy has a Group; that of the
// leader does the work, those of the mirrors apply the log. Everything in a Group belongs to
// the goroutine of its raftgroup.Loop, if nothing else is said.
//
// # Neighbours
//
//	raftgroup   Loop owns the log's end: it batches submissions into entries and calls the
//	            Group, its StateMachine, with what is committed
//	gateway     Server receives what the gateways of all brokers send for their clients, and
//	            calls the Group, its Handler
//	queue       Machine is the replicated state; Dispatcher decides, on the leader, which
//	            consumer gets the next message
//	deadletter  Worker publishes dead messages to their dead-letter exchange
//	bodies      reads the entries of the group's log for deliveries
//
// # Where things happen
//
//	what is committed is applied; a leader begins and ends   state_machine.go
//	a consumer is given the next message                     dispatch.go
//	a gateway's request is served: basic.get, purge, count   requests.go
//	a consumer is attached or detached                       consumers.go
//	a channel is closed                                      close_channel.go
//	an ack, or a nack with requeue                           settle.go
//	a rejected, expired or surplus message is dead-lettered  dead_letter.go
//	a gateway's link breaks, and it resumes                  resume.go
//	a leader is lost: who had messages of it                 session_log.go
//	a queue is deleted by a client                           deletion.go
//	a queue is deleted because nobody uses it (x-expires)    queue_ttl.go
//
// # When a leader is lost
//
// Consumers outlive the leader, since they belong to the gateway of the broker that their
// client is connected to:
//
//  1. The next leader makes an empty Dispatcher (Lead) and delivers nothing yet.
//  2. Each gateway greets it, and reports its channels, their consumers, and the messages
//     that these have not settled (gateway.Server). The Group attaches the consumers and
//     restores what they have: it stays theirs.
//  3. The log says which gateways may have had messages. Those that don't report in time are
//     gone with their clients. What they may have had is marked as redelivered
//     (PrepareDispatch).
//  4. The leader dispatches.
package queuegroup
