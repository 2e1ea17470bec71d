// Package gateway carries requests from a broker's connections to the leader of a replicated group,
// and carries the answers back. It implements both ends:
//
//	connections ─→ Client ──── Messages ────→ Server ─→ raft log, Handler
//	 (amqp091)  one per broker  over the       one per group, (queuegroup)
//	               and group       backbone       on its leader
//
// A Client keeps a copy of the state that the leader holds only in memory: submissions without a
// result, consumers, and each channel's unacked messages. It sends that state to each new leader.
// AMQP clients therefore see the loss of a leader or a lane only as a delay: no publish is lost or
// enqueued twice, and no consumer gets a message twice. Each submission carries a session id and a
// sequence number, so the state machine can ignore duplicates. The session id stays the same for one run
// of a broker's process. The Client "resumes" its session whenever it sends its state to a leader.
//
// The Server has a Session for the Client of each broker, including the leader's own broker. The
// Server passes submissions to the group's raftgroup.Loop. It passes requests about consumers to its
// Handler, which is a queuegroup.Group. The topology group has no consumers, and its Handler answers ReadIndex.
//
// The two ends exchange the messages of package groupmsg, such as Hello and Attach. A message is passed as it is within
// a broker, and encoded between brokers. The receiver ignores messages from other terms. A call is a request with a
// number. Its single answer is a groupmsg.Reply with the same number.
//
// A delivery names the place of its body in the group's log (an entry.Ref). If the leader sends the body along with
// the delivery, the body is "inline". A delivery is "unwritten" until its connection has written it to the
// consumer's socket. The Client reports that write as "credit", which lets the leader deliver more.
//
// # A submission
//
// A submission takes the same path whether the leader is local or remote, and has one form at each end:
//
//  1. Client.Submit keeps the caller's Submission, so that it can send it again.
//  2. A groupmsg.Submit carries a raftgroup.Submission, which Session.submit hands to the group's loop.
//  3. Session.report sends its raftgroup.Outcome back, and the function decide confirms it (confirm.go).
//
// # Guide to the files
//
// On the client's broker, a Client locks a clientSession, which sends through a leaderLink:
//
//	a publish or an ack is submitted                client_submit.go: Client.Submit
//	a publish is confirmed                          confirm.go: decide
//	a message goes to the leader                    client_link.go: leaderLink.send
//	acks are held back to be sent together          client_acks.go: clientSession.hold
//	a request is sent, and waits for its answer     client_calls.go: Client.Call
//	a queue is counted, purged or deleted           requests.go: Requests.Count, Purge, Delete
//	a question spares the leader a ReadIndex round  witness.go: Witness.report
//	a consumer attaches, gets credit or detaches    client_consumers.go: Client.Attach, Credit, Detach
//	a stream's consumers take turns                 turn.go: Client.TakeTurns
//	a channel is closed                             client_end_channel.go: Client.EndChannel
//	a channel's unacked messages are recorded       client_channels.go: channelTable.delivered, settled
//	deliveries, results and answers arrive          client_receive.go: Client.Receive
//	the leader changes, or the lane was broken      client_resume.go: Client.SetLeader; client_session.go: resume
//	consumers and unacked messages are reported     channel_report.go: channelReport
//	requests follow a queue to another group        moves.go: Moves
//	an in-memory group is lost with its broker      client_gone.go: Client.MarkGone
//	deliveries are checked after a pause            ownership.go: Client.OwnershipOf
//
// On the leader:
//
//	a Client opens a session, or resumes one        server.go: Server.greeted
//	a session's message is served                   session.go: Session.serve
//	a lane breaks, or a broker is lost              server.go: Server.LaneBroken, BrokerLost
//	a session has not resumed in time               server.go: Server.AfterRound
//	a new leader waits before it delivers           recovery.go: Server.Recovering
//	a session claims reassigned messages            session_resume.go: Session.mustAwaitOthers, finishResume
//
// # The leader is lost
//
//  1. The Client hears of a new leader (SetLeader) and sends Hello.
//  2. It resumes its session by sending, in this order: Attach for each consumer, Limit
//     and Unacked for each channel, Submit for each submission without a result (oldest
//     first), the unanswered DeadLetter calls, Resumed, and the other calls that have no answer yet.
//  3. The Server is recovering, and delivers nothing yet. It waits until the Client of every reachable
//     broker has sent Resumed, and until the resent submissions are applied. The wait is limited to
//     RecoveryTimeout for a silent broker, MaxRecoveryTimeout for a live broker, and SuspectTimeout
//     for a previous leader that fell silent. The log lists the sessions that may hold unacked messages.
//     While one of those is missing, the Server also waits for the brokers that its own broker has not
//     reached since it started, because the missing session may belong to one of them.
//  4. The Handler marks the messages of the missing sessions as redelivered. Delivery begins.
//
// An earlier leader may have dismissed a session, that is, ended it and requeued its messages. The
// session may still report those messages as its own (a claim), although other consumers have
// received them since. The Server examines that session's claims last, after the resent submissions
// of all other sessions are applied.
//
// # A lane is broken
//
//  1. Both brokers are alive. The Server suspends the session: its consumers get nothing and
//     keep their unacked messages. Other sessions are not affected.
//  2. When the lane is restored, the Client sends Hello and resumes as above. If it hasn't done so
//     after remindAfter, the Server asks it to.
//  3. A delivery that the Client has neither reported as unacked nor settled was lost in
//     transit. It is delivered again to the same consumer, in order and
//     not marked as redelivered.
//  4. A session that does not resume within SuspendTimeout is dismissed: its messages are
//     requeued. A session is dismissed sooner if its broker has restarted and opens a new session, or if
//     its broker is lost. In the latter case the leader first commits an entry, to rule out that it is
//     partitioned itself. Server.SetGrace replaces SuspendTimeout by another time, and grants that time to a
//     lost broker too.
//
// # The process was paused
//
// A broker that was stopped (SIGSTOP, a hypervisor's pause) for longer than pause.Threshold may
// hold deliveries that have since gone to other consumers. The broker's clock may not show the
// pause, so the broker also assumes a pause when its lanes to all other brokers break at once.
//
//  1. pause.Detector detects the pause and raises its epoch. Connections hold back deliveries that
//     they received in an earlier epoch and have not yet written to their sockets.
//  2. The Client asks whether its session has survived (Client.checkSession). If not, the Client
//     resumes, and reports the pause in Resumed.
//  3. When a Client reports a pause, the Server commits an entry to prove that it still leads. Then it
//     sends Reassigned for messages that the channels no longer own, followed by Resumed.
//  4. OwnershipOf now returns Owned or Reassigned instead of Unknown. Connections write the
//     owned deliveries and drop the rest.
//
// A leader that was paused also proposes an entry, and delivers nothing until the entry is committed
// (raftgroup.Loop). Data already written to a socket can't be recalled.
package gateway
