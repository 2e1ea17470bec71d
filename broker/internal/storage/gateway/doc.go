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
// Handler, which is a queuegroup.Group. The topology group has no consumers, and its Handler answers MsgReadIndex.
//
// A Message is passed by pointer within a broker, and encoded between brokers: see Message.Append. Package peermsg
// has the messages between brokers that concern no group.
//
// A delivery names the place of its body in the group's log (an entry.Ref). If the leader sends the body along with
// the delivery, the body is "inline". A delivery is "unwritten" until its connection has written it to the
// consumer's socket. The Client reports that write as "credit", which lets the leader deliver more.
//
// A submission takes the same path whether the leader is local or remote. Client.Submit keeps the
// Submission and sends a MsgSubmit. Session.submit turns that message into a raftgroup.Submission,
// and Session.report passes the outcome back to Client.completed.
//
// # Guide to the files
//
// On the client's broker:
//
//	a publish or an ack is submitted                client_submit.go: Client.Submit
//	a message goes to the leader                    client_send.go: Client.toLeader
//	acks are held back to be sent together          client_acks.go: Client.hold
//	a request is sent, and waits for its answer     client_calls.go: Client.Call
//	a queue is counted, purged or deleted           requests.go: Requests.Count, Purge, Delete
//	a question spares the leader a ReadIndex round  witness.go: Witness.sign
//	a consumer attaches, gets credit or detaches    client_consumers.go: Client.Attach, Credit, Detach
//	a consumer that pulls gives its credit back     client_credit.go: Client.Reclaim
//	a stream's consumers take turns                 turn.go: Client.TakeTurns
//	a channel is closed                             client_consumers.go: Client.CloseChannel
//	a channel's unacked messages are recorded       client_channels.go: channelTable.delivered, settled
//	deliveries, results and answers arrive          client_receive.go: Client.Receive
//	the leader changes, or the lane was broken      client_resume.go: Client.SetLeader, resume
//	consumers and unacked messages are reported     channel_report.go: channelReport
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
// # Messages
//
// All messages about a group carry the fields Group and Term. The receiver ignores messages from other terms. A call
// (a request that expects an answer) carries a number in Message.Call. The single answer is a MsgReply with the same
// number. Each kind of message is documented at its constructor. Some values travel in general fields of Message
// (seq, n, m, text, data, numbers), whose meaning depends on the kind. The kind's constructor stores them, and its
// reader methods return them. Booleans are packed into the field n by flagBits: "flag 0" is its first argument, and
// m.flag(0) reads it back. These files have the constructors and readers:
//
//	a session's start, submissions, deliveries and credit   message_session.go
//	a Client's calls, and their replies                     message_calls.go, message_counts.go, browse.go
//	bodies and backlogs from another broker's replica       message_bodies.go
//	streams, and their chunks from another replica          stream.go, stream_chunks.go
//
// testdata/messages.txt records the encoding of each message.
//
// # The leader is lost
//
//  1. The Client hears of a new leader (SetLeader) and sends MsgHello.
//  2. It resumes its session by sending, in this order: MsgAttach for each consumer, MsgLimit
//     and MsgUnacked for each channel, MsgSubmit for each submission without a result (oldest
//     first), the unanswered MsgDeadLetter calls, MsgResumed, and the other calls that have no answer yet.
//  3. The Server is recovering, and delivers nothing yet. It waits until the Client of every reachable
//     broker has sent MsgResumed, and until the resent submissions are applied. The wait is limited to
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
//  2. When the lane is restored, the Client sends MsgHello and resumes as above. If it hasn't done so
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
//  2. The Client asks whether its session has survived (client_pause.go). If not, the Client
//     resumes, and reports the pause in MsgResumed.
//  3. When a Client reports a pause, the Server commits an entry to prove that it still leads. Then it
//     sends MsgReassigned for messages that the channels no longer own, followed by MsgResumed.
//  4. OwnershipOf now returns Owned or Reassigned instead of Unknown. Connections write the
//     owned deliveries and drop the rest.
//
// A leader that was paused also proposes an entry, and delivers nothing until the entry is committed
// (raftgroup.Loop). Data already written to a socket can't be recalled.
package gateway
