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
//	            its Handler, which this package implements (requests.go).
//	queue       Machine is the replicated state. Dispatcher decides, on the leader, which
//	            consumer gets the next message.
//	deadletter  Worker publishes dead messages to their dead-letter exchange.
//	bodies      Package bodies reads the entries of the group's log for deliveries.
//
// # Parts
//
// Each job has a type of its own, called a part. A round is one pass of the loop, and ends with Group.AfterRound.
// The Group calls the parts for each entry and each round (state_machine.go), and for each request (requests.go). No
// part knows the Group. Each holds the replica.Replica and the parts that it calls: new.go shows which. A part's
// method "lead" runs when this broker becomes the leader, "follow" when it stops leading, and "applied" after an
// entry. A part proposes an op by submitting it to the loop, or by appending it to Replica.OwnOps, the "group's own
// ops", which go into the next entry. Loop.After runs a callback once all earlier submissions are applied. The
// parameter fx holds the effects of one applied entry, such as the queues that it has created.
//
//	a gateway asks to attach or detach a consumer            attachRequests   attach_requests.go
//	a consumer is attached or detached                       attachments      attach.go
//	a consumer is given the next message                     deliveries       dispatch.go, reclaim.go
//	a client takes one message (basic.get)                   gets             get.go
//	a delivery is acked or nacked                            settlements      settle.go
//	a message returns to its queue                           requeues         requeue.go
//	a channel is closed                                      closings         close_channel.go
//	a gateway resumes its session after a broken lane        resumptions      resume.go, resume_report.go
//	a resuming gateway claims unacked messages               claims           claims.go
//	a new leader finds out which sessions existed before     sessionLog       session_log.go
//	an unreachable broker may still have consumers           absence          absent.go
//	a client asks for a queue's length                       questions        questions.go
//	that length includes pending publishes                   forecaster       forecast.go
//	monitoring reads a queue's figures                       Counts           counts.go, stream_lag.go
//	a federation link waits for consumers                    demand           demand.go
//	an operator browses or claims messages                   Operator         operator.go, operator_call.go
//	a queue is purged                                        purges           purge.go
//	a queue is deleted by a client or by the topology        Deletions        deletion.go, lost.go
//	a queue is deleted because it is unused (x-expires)      queueExpiry      queue_ttl.go
//	an auto-delete queue loses its last consumer             autoDelete       auto_delete.go
//	a queue moves to or from another group                   Moves            moves.go
//	a policy changes a queue's settings                      Policies         policies.go
//	a delayed message becomes ready                          Delays           delays.go
//	a stream's files are written, synced and trimmed         streams          streams.go
//	a stream's single active consumer is chosen              turns            turns.go, teams.go
//	an entry is applied before its fsync                     earlyEntries     early.go
//	an entry has lost its last message                       compaction       compaction.go
//	paused retries reach their memory limit                  memoryLimits     memory.go
//	a trace learns of a discarded message                    tracer           traces.go
//
// These parts are packages:
//
//	replica   the replicated state, the dispatcher, the bodies and the group's clock
//	deaths    a rejected, expired or surplus message is dead-lettered
//	counting  deliveries, acks and removals are counted
//	capture   a backup reads a consistent snapshot
//	bounds    a subscriber's queues take too much memory
//	measuring a new byte limit learns the sizes of earlier messages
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
