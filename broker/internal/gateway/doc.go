// Package gateway carries what a broker's clients want of a replicated group to the
// broker that leads the group, and the answers back. It has both ends:
//
//	connections ─→ Client ──── Messages ────→ Server ─→ raft log, Handler
//	 (amqpserver)  one a broker    over the       one a group,   (queuegroup)
//	               and group       backbone       with its leader
//
// A Client remembers what the leader has in memory only: submissions whose result is
// not known, consumers, and which messages each channel has unacked. So it can tell the
// next leader. For clients the loss of a leader or of a link is therefore a delay: no
// publish is lost or enqueued twice, and no consumer gets a message twice. Submissions
// carry (session, sequence), and the state machine ignores those that it has applied. A
// session is one run of a broker's process.
//
// The Server has a Session for each broker's Client, the leader's own broker included.
// It hands submissions to the group's raftgroup.Loop, and all that is about consumers to
// its Handler: queuegroup.Group. The group of the topology has no consumers and uses
// NoHandler.
//
// Within a broker a Message is passed as it is, to another one it is encoded: see
// Message.Append. The cluster's brokers use the same struct among themselves for what
// concerns no group.
//
// # Where things happen
//
// On the broker of the client:
//
//	a publish or an ack is submitted                client_submit.go: Client.Submit
//	a request is sent, and waits for its answer     client_calls.go: Client.Call
//	a consumer is attached, credited or detached    client_consumers.go: Client.Attach, Credit, Detach
//	a channel is closed                             client_consumers.go: Client.CloseChannel
//	what a channel has unacked is recorded          client_channels.go: Client.delivered, settled
//	deliveries, results and answers come            client_receive.go: Client.Receive
//	the leader changes, or the link was broken      client_resume.go: Client.SetLeader, resume
//	an in-memory group went with its broker         client_gone.go: Client.GiveUp
//	this broker was paused: whose is a delivery?    ownership.go: Client.OwnershipOf
//
// On the leader:
//
//	a Client opens a session, or resumes one        server.go: Server.greeted
//	a session's message is served                   session.go: Session.serve
//	a link breaks, or a broker is lost              server.go: Server.LinkBroken, BrokerLost
//	a session has not resumed in time               server.go: Server.AfterRound
//	a new leader waits before it delivers           recovery.go: Server.Recovering
//	a session claims what others may have           session.go: Session.isClaim, finishResume
//
// # Messages
//
// All messages about a group have Group and Term; those of another term than the
// receiver's are ignored. A call has a number, Call, which its one answer of the kind
// MsgReply repeats with a Code, and with Text where that is ReplyFailed. The fields Seq,
// N, M, Text, Ops and Numbers depend on the kind:
//
//	from Client to Server
//	  kind           fields                                       answer
//	  MsgHello       Session; Seq: number of this greeting;       MsgHello with Seq, or MsgNotLeader
//	                 N: 1 if it wants bodies though its broker
//	                 has a copy of the group
//	  MsgAttach      Consumer; N: deliveries not yet credited;    MsgReply: Consumer.Precedence
//	                 Ranges: what it has unacked (without acks:   (Call 0: it was attached before;
//	                 unwritten)                                   MsgCancelled if it can't be again)
//	  MsgUnacked     Channel, Queue, Ranges: unacked, by get or   –
//	                 of several consumers
//	  MsgResumed     Seq: number of the greeting, after all that  MsgReassigned for each refusal,
//	                 is resumed; N: 1 if this broker was paused   then MsgResumed with Seq
//	  MsgSubmit      Seq: of the submission; quorum, Ops,         a Result in MsgResults or MsgDeliver
//	                 Settlements; N: bit 0 weak, bit 1 may linger,
//	                 bit 2 may wait
//	  MsgCredit      Consumer.ID; N: deliveries written to the    –
//	                 socket; Ranges: these, without acks
//	  MsgLimit       Channel; N: prefetch of the whole channel    –
//	  MsgDetach      Consumer.ID; N: DetachLeaves or 0            MsgReply
//	                 or Consumer.Queue; N: DetachOthers
//	  MsgGet         Channel, Queue; N: 1 without ack             MsgReply: Deliveries, Bodies; N: ready
//	                                                              messages left
//	  MsgClose       Channel                                      MsgReply
//	  MsgCount       Numbers: queues; N: CountNow or              MsgReply: Numbers: see QueueCounts
//	                 CountAfterReadIndex, then with Queue;
//	                 M: numbers of a queue that it reads
//	  MsgPurge       Queue                                        MsgReply: N: messages removed
//	  MsgDelete      Queue; N: IfUnused, IfEmpty, DeadLettered    MsgReply: N: messages that were ready
//	  MsgAwaitDeadLetters  Queue                                  MsgReply once what it dead-lettered before
//	                                                              is where it goes
//	  MsgDeadLetter  Channel, Queue, Ranges: rejected             MsgReply once their dead letters are
//	                                                              where they go
//	  MsgTransfer    Text: the broker that is to lead             MsgReply
//	  MsgHasMember   N: a raft id                                 MsgReply: N: 1 if the group has it
//	  MsgAdopt       Numbers: queues; M: number of each there     MsgReply: Ops: those by which another group adopts
//	                                                              them; Numbers: which it can't, being gone
//	  MsgExpiries    Queue, Ranges                                MsgReply: Numbers: for each message 0 if it
//	                                                              doesn't expire, else the ms left, plus 1
//	  MsgNeeded                                                   MsgReply: Numbers: raft ids of the members
//	                                                              that the group can't do without
//
//	from Server to Client
//	  MsgDeliver     Deliveries, Bodies, Results
//	  MsgResults     Results of submissions
//	  MsgReassigned  Channel, Queue, Ranges: not the channel's any more
//	  MsgCancelled   Consumer.ID: its queue is gone
//	  MsgReply       Call; with Call 0 Consumer.Precedence, which has changed
//	  MsgNotLeader   the Client has to wait for a leader, or greet this one again
//
//	between any two brokers
//	  MsgFetch       Call; Numbers: index, offset and size of     MsgFetched in pieces
//	                 each body
//	  MsgFetched     Call; N: bytes sent before; Ops: the next ones; or Code, Text
//	  MsgCopy        Call; Seq: number of the request. The first has M: an index that has to be applied;  MsgCopied in pieces
//	                 Text, Ops: vhost and queue, empty for all; N: CopyEnds or CopyStays, without an answer
//	  MsgCopied      Call, Seq; N: bytes sent before; M: of all; Ops: the next messages of the group, none at their end, as
//	                 package backup encodes them; Numbers, of the first: messages and bytes to come; or Code, Text
//	  MsgApplied     Seq: index up to which the topology is applied; N: copies of a group; M: groups;
//	                 Code: the highest format level that the sender reads; Call: its cluster.Phase;
//	                 Numbers: index up to which it has settled where queues are
//	  MsgWiped       Seq: incarnation of the receiver, which has lost its data; N, M as above;
//	                 Ops: the members, from format level 1 on
//	  MsgReplace     Text: a broker that an operator has replaced; Seq: incarnation of its replacement
//	  MsgIncarnation Text: a broker; Seq: the incarnation that it is known with
//	  MsgStatus      Text: URLs for clients, with spaces between; Ops: why publishers have to wait;
//	                 Seq: when it was sent, in ms of the Unix epoch; Numbers: see cluster.UseElsewhere
//	  MsgAsk         Call; Ops: a question of the HTTP side, see admin.Server.Answer         MsgAnswer
//	  MsgAnswer      Call; Ops: the answer, none where there are too many questions
//
// # The leader is lost
//
//  1. The Client hears of a new leader (SetLeader) and sends MsgHello.
//  2. It resumes: MsgAttach for each consumer, MsgUnacked and MsgLimit for each channel,
//     MsgSubmit for each submission without a result, in their order, MsgResumed, and
//     the calls without an answer.
//  3. The Server delivers nothing yet: it is recovering. It waits until the Client of
//     every living broker has sent MsgResumed and what these submitted again is applied.
//     A silent broker is waited for up to RecoveryTimeout, one that is heard
//     up to MaxRecoveryTimeout, the leader before, if it fell silent, SuspectTimeout. A broker that this
//     one has not reached since it started is waited for too, while the log names a
//     session that has not resumed.
//  4. The Handler marks the messages of the sessions that are missing as redelivered.
//     Delivery begins.
//
// A session that earlier leaders had given up may still claim messages that others got
// since. Its claims are examined last, when what all others submitted again is applied.
//
// # A link is broken
//
//  1. Both brokers live. The Server suspends the session: its consumers get nothing and
//     keep what they have, those of other sessions go on.
//  2. When the link is restored, the Client sends MsgHello and resumes as above.
//  3. What the Server had delivered, and the Client neither reports as unacked nor has
//     settled, was lost on the way. It is delivered again to the same consumer, in order and
//     not marked as redelivered.
//  4. A session that does not resume within SuspendTimeout is dismissed: its messages are
//     requeued. So is one whose broker is lost, once the leader has committed an entry since,
//     and one whose broker comes with another session.
//
// # The process was paused
//
// A broker that was stopped (SIGSTOP, a hypervisor's pause) for longer than
// pause.Threshold may have deliveries that others have got since. Its clock may not show the
// pause, so it also assumes one when its links to all other brokers break at once.
//
//  1. pause.Detector counts the pause: its Epoch rises. Connections hold back what they
//     received in an earlier epoch and have not written.
//  2. The Client sends MsgHello at once and resumes, with N = 1 in MsgResumed.
//  3. The Server proposes an entry. Its commit shows that this broker still leads. Then it
//     sends MsgReassigned for what the channels no longer have, and MsgResumed.
//  4. OwnershipOf now tells Owned or Reassigned instead of Unknown: connections write the one
//     and drop the other.
//
// A leader that was paused itself proposes an entry too, and delivers nothing before its
// commit (raftgroup.Loop). What the kernel had taken by then can't be called back.
package gateway
