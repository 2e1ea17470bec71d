// Package queuegroup implements one group of queues on one broker. It holds the replicated state.
// While this broker leads the group, it also tracks the consumers of all brokers and their
// deliveries.
//
// A group's queues share one raft log. Each broker with a replica has a Group. The leader's Group does
// the work, and the mirrors only apply the log. Unless noted otherwise, everything in a Group
// belongs to the goroutine of its raftgroup.Loop.
//
// # Neighbours
//
//	raftgroup   Loop appends to the log. It batches submissions into entries, and passes the
//	            committed entries to its StateMachine, which is the Group.
//	gateway     Server receives the requests of all brokers' gateways, and passes them to
//	            its Handler, which is the Group.
//	queue       Machine is the replicated state. Dispatcher decides, on the leader, which
//	            consumer gets the next message.
//	deadletter  Worker publishes dead messages to their dead-letter exchange.
//	bodies      Package bodies reads the entries of the group's log for deliveries.
//
// # Files
//
//	entries are applied; a broker starts and stops leading   state_machine.go
//	a consumer is given the next message                     dispatch.go
//	a gateway's request is served: basic.get, purge, count   requests.go
//	a consumer is attached or detached                       consumers.go
//	a channel is closed                                      close_channel.go
//	a delivery is acked, or nacked with requeue              settle.go
//	a rejected, expired or surplus message is dead-lettered  dead_letter.go, kept.go
//	a gateway resumes its session after a broken link        resume.go
//	a new leader finds out which sessions existed before     session_log.go
//	a queue is deleted by a client                           deletion.go
//	a queue is deleted because it is unused (x-expires)      queue_ttl.go, absent.go
//	a stored auto-delete queue loses its last consumer       auto_delete.go
//	an entry is applied before its fsync                     early.go
//	a policy changes a queue's settings                      policies.go
//	a queue is relocated to or from another group            relocation.go
//	a stream's files are written, synced and trimmed         streams.go
//	a stream's single active consumer is chosen              turns.go
//
// # When a leader is lost
//
// Consumers outlive the leader, since they belong to the gateway of the broker that their
// client is connected to:
//
//  1. The next leader creates an empty Dispatcher (Lead) and delivers nothing yet.
//  2. Each gateway opens a session with the leader (see gateway.Server). The gateway reports its
//     channels, their consumers, and the messages that are still unacked. The Group attaches the
//     consumers and restores their unacked messages.
//  3. The log lists the gateways that might be holding unacked messages. A gateway that doesn't
//     report in time is considered gone. The messages that this gateway might have held are marked
//     as redelivered (PrepareDispatch).
//  4. The leader begins to deliver messages.
package queuegroup
