// Package queue is the pure part of a queue group: it does no I/O, reads no clock and starts no
// goroutine.
//
//   - Machine is the replicated state machine. Every replica applies the same
//     committed entries and has the same queues, messages and sessions.
//   - Dispatcher exists only on the leader. It remembers which channel was given
//     which message, and decides which consumer gets the next one.
//
// The leader's loop (broker/internal/storage/queuegroup) owns both, on one goroutine:
//
//  1. Machine.Apply applies an entry and fills an Effects.
//  2. Dispatcher.Applied learns from the Effects which messages were added, removed or requeued.
//  3. Dispatcher.DispatchPending gives ready messages to consumers.
//  4. Changes that consumers or the dispatcher ask for are proposed as ops of the next
//     entry. The dispatcher never changes its Machine.
//
// # Parts
//
// Machine and Dispatcher have the exported methods, and the steps that involve several parts. Each part owns the
// state of one job, and never points back to the whole.
//
//	Machine
//	  currentEntry      current_entry.go   the index, time and payload of the entry that is being applied
//	  queueSet          queue_set.go       the queues
//	  liveEntries       live_entries.go    which log entries still hold messages, and their times
//	  sessionTable      sessions.go        which submissions were applied
//	  producers         producer.go        which numbered publishes the group has enqueued
//	  receipts          received.go        which dead letters and tracked publishes each queue has received
//	  deduplicator      deduplication.go   deduplication keys
//	  annotator         annotations.go     consumers' annotations
//	  retrier           retry_state.go     returned messages and their pauses
//	  delayer           delay.go           delayed messages
//	  streamWriter      stream.go          the chunks and segments of streams
//	  enqueuer          enqueue.go         adds a message to its queues, and to the parts above
//	  deleter           deleter.go         removes messages and queues, also from the parts above
//	Dispatcher
//	  highWaterMarks    high_water.go      which marks must be raised
//	  duePlanner        due_timers.go      the timers for delays, pauses and expired keys
//	  unackedReports    max_length.go      which unacked counts the log must learn
//	  scheduler         scheduler.go       which queues the next dispatch visits
//	  pendingUse        pending_limit.go   the memory of paused messages, and of the keys that order a queue
//	  activeConsumers   single.go          single active consumers
//	  ownership         ownership.go       which consumer holds which message
//	  remover           removal.go         messages that leave without an ack
//
// # Terms in the code
//
//   - A table is a sorted map with integer keys, stored in chunks of up to 256 keys. Its field "live" counts the
//     keys. The zero value marks a deleted slot, so a value that may be 0 is stored plus 1.
//   - An image is the unchanging copy of one part of the state in a Snapshot.
//   - A level holds the messages of one priority. Its rank is its number, from 0: see "Priorities".
//   - Each message that is not ready has an owner on the leader. An owner is a number that stands for a state
//     ("requeuing", "pausing" or "settling") or, from firstSlot on, for the consumer that holds the message.
//   - A message "returns" when it goes back to its queue. In this package, that never means basic.return.
//   - A relocated queue has "departed" in its former group once its messages are being copied to the new group. It
//     is "arriving" in the new group until its ready messages have come. Its "arrival" is its extra state there.
//   - For dead letters and tracked publishes, a "stream" is a series of sequence numbers, not the queue type.
//   - An op's ordinal is its position in its submission. A result names its op by that number.
//   - To touch a queue is to list it in Effects.Touched, so that the dispatcher looks at it after the entry.
//   - A queue "awaits a reserve" while its next message waits for an op Reserve to raise the high-water mark.
//   - Settings.Expires means that the queue has a message TTL, not that the queue itself expires.
//   - Settings.GroupHeader names the header by which a queue is ordered by key. It is unrelated to queue groups.
//   - The code that writes a checkpoint appends to a buffer b. out.flush(b) writes b out only if b is nearly full,
//     and returns the buffer to go on with.
//
// # Which consumer gets the next message
//
//  1. The ready message with the lowest id is next. A message's priority is part of its id: see "Priorities",
//     which also names the exception for queues of type quorum.
//  2. The message goes to the consumer with the highest priority. Consumers of equal priority
//     take turns.
//  3. A consumer is skipped while its own or its channel's prefetch is used up, while too many
//     of its deliveries wait to be written to the client, while it is suspended or paused, and
//     while another consumer is the queue's single active consumer.
//  4. The delivery high-water mark is the highest id that a queue may deliver. A message with a
//     higher id waits until an op has raised the mark.
//  5. In a queue that is ordered by key, a consumer skips the messages whose keys other consumers
//     hold: see order.go.
//  6. A queue waits while paused messages and the keys of rule 5 take too much memory: see pending_limit.go.
//
// # Index of the code
//
//	a committed entry is applied                    apply.go: Machine.Apply
//	a repeated submission gets its results          repeat.go: Machine.repeatResults
//	a policy changes a queue's settings             policy.go: Machine.applyConfigure
//	a full queue refuses a publish                  overflow.go: enqueuer.refuses
//	a tool's message meets a limit                  limit_rule.go
//	a producer's repeated publish is recognized     producer.go: producers.isNew
//	a consumer is given the next message            deliver.go: Dispatcher.DispatchPending
//	a consumer can receive, or is skipped           consumer.go: consumer.canReceive
//	an ack, a nack with requeue, a reject           settle.go: Dispatcher.Settle, Requeue, Reject
//	an ack or a reject comes late                   late.go
//	a transaction's ack depends on its publishes    dependent_acks.go
//	a requeued message is ready again               settle.go: Dispatcher.Applied; before its commit: prompt_requeue.go
//	a channel is closed                             settle.go: Dispatcher.CloseChannels
//	the high-water mark is raised                   high_water.go: Dispatcher.AppendReserves
//	a message expired, or was requeued too often    removal.go: Dispatcher.Removable
//	a removed message is counted by its reason      removed.go: ownership.settled
//	a discarded message is listed for traces        losses.go
//	a queue is too long and drops its head          max_length.go: remover.dropHeads
//	a message waits for its key                     order.go: Dispatcher.nextByKey
//	the single active consumer is replaced          single.go: activeConsumers.replace
//	a gateway is disconnected, and it resumes       suspend.go: Dispatcher.Suspend, Resume
//	a new leader learns the unacked messages        dispatcher.go: Dispatcher.RestoreUnacked
//	a returned message pauses before its retry      retry_state.go: retrier.returnOne
//	a consumer annotates a message                  annotations.go: annotator.annotate
//	a checkpoint is written, and read               checkpoint.go, restore.go
//	a message is delayed, and becomes due           delay.go, due_timers.go
//	a delayed message is cancelled or released      delay_end.go
//	a backup is read, and restored                  backlog.go, restored.go
//	a message dies, or a new leader finds it dead   death.go
//	a publish with a known key is ignored           deduplication.go: deduplicator.isDuplicate
//	expired keys are freed without a publish        deduplication_sweep.go
//	a repeated dead letter is recognized            dead_letter.go, received.go
//	a repeated publish follows a relocation         tracked.go: queueState.hasTracked
//	a link's source reuses its ids                  checked.go: dedupWindow.hasPublish
//	a queue moves to another group                  move.go; below level 7: old_moves.go
//	a late step of a relocation is refused          handover.go
//	a producer's retry follows a relocation         producer_epochs.go, former_producers.go
//	a deleted queue is recreated after a crash      recreate.go
//	a promoted standby keeps acked messages         tail.go, tail_revive.go, inherited_room.go
//	an auto-delete queue gets its first consumer    auto_delete.go
//	a stream gets a chunk, or loses a segment       stream.go: streamWriter.seal, streamWriter.trim
//
// # The states of a message
//
//	        Enqueue applied
//	               |
//	               v       Dispatch, Get
//	+----------- ready -----------------------> delivered
//	|              ^                             |     |
//	|              | Requeue applied             |     |
//	|              |                             |     | Settle, Reject
//	|          requeuing <-----------------------+     | (ack, nack, reject)
//	|                    Requeue, CloseChannels        |
//	|                                                  v
//	+---------------------------------------------> settling ------> gone
//	   Removable (expired, queue too long,                Settle applied
//	   requeued too often), delivery without ack
//
// A message stays in the requeuing state until its Requeue op is applied, unless the requeue is prompt. Every state
// except the ready state counts as unacked. The diagram omits the state "pausing": see "Delayed retry".
//
// # Replicated state and leader-only state
//
//	in the log (Machine)                         on the leader alone (Dispatcher)
//	-------------------------------------------  -----------------------------------------
//	queues, their settings and messages          consumers, their limits and priorities
//	how often each message was requeued          which channel has which delivered message
//	which messages are dropped or dead           which messages are settling or requeuing
//	which sessions may hold deliveries           which messages are expired or over the limit
//	delivery high-water marks
//
// So a new leader treats all messages as ready until the gateways report which messages their
// channels hold (RestoreUnacked).
//
// No leader delivers a message that the op Drop has marked as dropped. Such a message only waits for
// its dead letter to be published. If a full queue with reject-publish-dlx refuses a message, the
// message is enqueued already marked as dropped.
//
// # Redelivery
//
// A delivery must be marked as redelivered if a client may have seen the message before. The rules:
//
//  1. A requeued message is marked as redelivered, because its delivery count is above zero.
//  2. Before a message leaves the leader, the log records two things. First, the queue's delivery
//     high-water mark is at least the message's id (Reserve). Second, the session of the consumer's
//     gateway is a recipient (AddRecipient), which means that it may hold deliveries. The mark is
//     raised in advance, so that deliveries rarely wait for the log.
//  3. A session stops being a recipient (RemoveRecipient) when all messages that were delivered to
//     it are settled or requeued.
//  4. Each recipient reports its unacked messages to a new leader. If all answer, the leader
//     knows exactly which messages clients may have seen.
//  5. If a recipient doesn't answer, all messages up to the high-water marks are marked as
//     redelivered (MarkRedelivered). That includes messages that were never delivered, but not
//     messages that are enqueued later. Delivery counts don't change.
//  6. Even if all recipients answered, the leader may find a message that no channel holds,
//     although a later message was delivered. The earlier message was then lost on its way from the
//     old leader to one of several consumers. It is marked as redelivered, because its next
//     consumer may already have seen later messages: see Recovered.
//
// # Batch: the payload of one log entry
//
//	batch      = version(1)=1 | now(8) | submission*
//	submission = session(8) | sequence(v) | length of ops(v) | op*
//	op         = kind(1) | fields
//
// The kinds and their fields:
//
//	Enqueue               1 | queues(v) | queue(8)… | content size(v) | content
//	Settle                2 | queue(8) | ranges
//	Requeue               3 | queue(8) | ranges
//	Create                4 | queue(8) | settings size(v) | settings
//	Delete                5 | queue(8) | if-empty(1)
//	Purge                 6 | queue(8) | up to(v) | ranges (spared)
//	EnqueueExpiring       9 | expiration in ms(v) | the fields of Enqueue
//	ProducerSequence     10 | producer | sequence(v) | an op 1, 9 or 16
//	Reserve              11 | queue(8) | up to(v)
//	AddRecipient         12 | session(8)
//	RemoveRecipient      13 | session(8)
//	MarkRedelivered      14 | queue(8), 0 for all
//	ReportUnacked        15 | queue(8) | messages(z) | bytes(z) | capacity(v)
//	Prioritized          16 | priority(1) | an op 1 or 9; comes after ProducerSequence
//	Drop                 17 | queue(8) | ranges
//	DeleteEmpty          18 | queue(8) | ranges (dispensable)
//	UserProducerSequence 19 | producer | user size(v) | user | sequence(v) | an op 1, 9 or 16
//	Restored             20 | deliveries(v) | redelivered(1) | an op 1, 9 or 16
//	Adopt                21 | queue(8) | settings size(v) | settings | size(v) | arrival |
//	                          redelivery mark(v) for each rank | received dead letters |
//	                          received tracked publishes (empty records at the end are omitted)
//	Relocated            22 | former id(v) | the fields of Restored
//	Arrived              23 | queue(8)
//	Abandon              24 | queue(8) | number(8)
//	Configure            25 | queue(8) | settings size(v) | settings
//	Die                  26 | queue(8) | cause(v) | stream(8) | first sequence(v) | ranges
//	DeadLetter           27 | death | settled(v) | an op 1, 9 or 16
//	Depart               28 | queue(8) | number(8)
//	Delayed              29 | delay in ms(v) | stamp(v) | an op 1, 9 or 16; may stand wherever those ops
//	                          follow an op 10, 19, 20, 22 or 27
//	Due                  30 | queue(8) | limit(v)
//	Return               31 | queue(8) | reason(1) | pause in ms(v), if 0x80 is set in the reason | ranges
//	Retried              32 | acquired(v) | pause in ms(v) | an op 20 or 22
//	Deduplicated         33 | exchanges | an op 1, 9, 16 or 29; comes after ProducerSequence
//	Remember             34 | seen keys | number(8)
//	Carried              35 | queue(8) | number(8) | up to(v)
//	DelayedArrived       36 | queue(8)
//	Sweep                37 | queue(8) | limit(v) | TTL in ms(v)
//	EndDelays            38 | queue(8) | DelayEnd(1) | ranges
//	Dated                39 | delay in ms(v) | stamp(v) | due in ms, or 0(v) | as after an op 29
//	Tracked              40 | stream(8) | settled(v) | an op 10 or 19
//	Append               41 | queue(8) | name size(v) | name | entries(v) |
//	                          { id(v) | filter value's size + 1, or 0(v) | filter value | entry of a chunk }…
//	StoreOffset          42 | queue(8) | name size(v) | name | offset(v)
//	Trim                 43 | 0(8)
//	RestoreStream        44 | queue(8) | expected offset(v) | offset(v) | size(v) | chunks |
//	                          names(v) | { is a producer(1) | name size(v) | name | number(v) }…
//	ClaimProducer        45 | queue(8) | name size(v) | name | claim(v)
//	AppendClaimed        46 | queue(8) | name size(v) | name | claim(v) | entries, as in Append
//	BeginTurn            47 | queue(8) | name size(v) | name
//	StoreInTurn          48 | queue(8) | name size(v) | name | offset(v) | epoch(v) | flags: own turn, only rises(1)
//	WallClock            49 | 0(8) | skew in ms(z)
//	DeleteOwn            50 | queue(8) | messages(v)
//	Seal                 51 | queue(8) | epoch(8)
//	Unseal               52 | queue(8) | epoch(8)
//	TakeOver             53 | the fields of Adopt; the arrival's number is the epoch
//	InEpoch              54 | queue(8) | epoch(8)
//	Vacate               55 | queue(8) | epoch(8)
//	Checked              56 | checksum(v) | an op 10 or 19
//	KeptLetter           57 | as op 27
//	Annotate             58 | queue(8) | id(v) | size(v) | entry.Annotations
//	DeleteOffset         59 | queue(8) | name size(v) | name
//	CutStream            60 | queue(8) | offset(v)
//	SettleRelocated      61 | queue(8) | ranges
//	NoteConsumer         62 | queue(8)
//	ForEachQueue         63 | an op 10 or 19
//	SettleIfStored       64 | queue(8) | ranges; Keep, 70, has the same fields
//	Copy, Freeze and HandOver, 65 to 67: see move.go. Discard, 71: see damage.go
//	Limited              68 | rule(1) | an op 1, 9, 16, 29 or 39; comes after Deduplicated
//	BodySizes            69 | queue(8) | messages(v) | { id - previous id(v) | body's size(v) }…
//
//	death    = stream(8) | sequence(v) | time(8)
//	producer = vhost size(v) | vhost | name size(v) | name
//	ranges   = count(v) | { first(v) | last-first(v) }…
//	settings = { tag(v) | size(v) | value }…, tags ascending
//
// (n) is a little-endian integer of n bytes, (v) an unsigned varint, (z) a signed one.
// Content is an encoded entry.Content; an enqueue to several queues of the group carries
// it once. The batch's time, now(8), is the leader's clock in nanoseconds of the Unix epoch. A message
// may have its own expiration, and its queue may have a TTL. The message expires at the batch's time
// plus the smaller of the two. An empty payload is an empty batch (raft's own entries at the start of a term).
//
// # Producers
//
// A session and a sequence number identify a submission, and the submission is applied only once. So
// a broker's gateway may resend it to each new leader. A client that loses its broker has no such
// protection: it publishes again through another broker, in another session, and the first copy may
// still arrive. So a client may give itself a producer name and number its publishes. For the last
// 8192 numbers of each producer (its window), each group remembers which ones it has enqueued:
//
//   - A publish whose number was enqueued before is confirmed and not enqueued again. A link's
//     publish is new if it has another checksum: see checked.go.
//   - A publish whose number is below the window is refused, because the group no longer knows
//     whether that number was enqueued.
//   - If all target queues of a publish are gone, its number is not remembered.
//
// A producer is identified by vhost, user and name, so one user can't use up another user's numbers.
// Version 0.1.0 did not record the user (it wrote op 10 instead of op 19). For a day after the
// upgrade, the numbers from that version are kept under a key of only vhost and name. Lookups check
// that key too, so a publish that is retried after the upgrade is recognized. A duplicate is still
// possible in one case: the retry (with a user) is enqueued, and the first copy (without a user)
// arrives after the retry.
//
// A producer is forgotten after a day without a publish. If there are more than 100,000 producers, or
// their records take more than 64 MiB, the least recently active producers are forgotten.
//
// # Tracked publishes
//
// The producers' records belong to the group. A relocated queue may take only some of them along: below format level 5,
// those of the 100 most recent producers at most. That is too little for MQTT, whose clients are many and may retry
// hours later. So the op Tracked makes each target queue also record the publish, in the form that it uses for dead
// letters (see below). The queue takes that whole record to its next group, and ignores a publish that it has received,
// even if it is full.
//
// The group checks its own record of the producer too. Both kinds of record are limited in size. The group needs one
// record for each producer, while the queues need one for each pair of producer and queue. So if many producers
// publish to many queues, the group remembers a publish for longer than the queues do.
//
// # Dead letters
//
// A message dies when it must be dead-lettered. Its dead letter is enqueued in one group, and then the
// original message is settled in another, the source group. If the source group's leader is lost
// between these steps, the next leader publishes the dead letter again. These rules ensure that the
// dead letter is still enqueued only once:
//
//  1. The leader logs the death (Die) before it publishes anything. The op gives the message a
//     stream (a random id that each leader picks for each queue) and a sequence number in that
//     stream. Later leaders publish the dead letters with the same values, in the same order.
//  2. Each target queue records which sequence numbers of each stream it has received, as runs of
//     consecutive numbers. The queue keeps that record when it is relocated to another group.
//  3. Each dead letter says up to which sequence number the source has settled its dead messages.
//     The target queue counts all those numbers as received. This closes the gaps that remain when
//     dead letters go to other queues, so the record stays small.
//
// A stream is forgotten a day after its last death, or earlier if the group's streams together have
// more than maxStreamRuns runs. A dead letter that may belong to a forgotten stream is enqueued,
// although it may be a duplicate. That dead letter and the messages before it are marked as
// redelivered.
//
// A full target refuses an op DeadLetter for good. A source that must not lose its message sends the op
// KeptLetter instead, and repeats it until no target refuses it.
//
// Dead letters don't use the deduplication for producers, because that mechanism would lose them in
// three ways. It refuses a sequence number below the window. It keeps one record for the whole group
// instead of one for each queue. And if one target queue is full and refuses a publish, none of the
// other target queues in the group gets the message.
//
// # Deduplication by a header
//
// The machine reads the key from the content of each enqueue, if the queue's settings or an op
// Deduplicated name a header. A queue ignores a publish whose key it knows, and the publish succeeds.
// A queue knows two kinds of keys:
//
//   - The keys of its messages, if its own Deduplication has no size.
//   - The keys in its windows: one window for its own Deduplication with a size, and one for each
//     deduplicating exchange. The op Remember brings windows from a backup or from another group.
//
// The setting, the fields of the two ops, and the section of a checkpoint are:
//
//	deduplication = header size(v) | header | size(v) | TTL in ms(v)
//	exchanges     = size(v) | { name size(v) | name | deduplication | queues(v) | queue(8)… }…
//	seen keys     = queue(8) | exchange size(v) | exchange | keys(v) | { hash(16) | ms left(v) }…
//	section       = held keys(v) | { id - previous id(v) | hash(16) }… |
//	                windows(v) | { exchange size(v) | exchange | keys(v) | { hash(16) | until(8) }… }…
//
// # Priorities
//
// Messages are delivered in the order of their ids. A queue with priorities 0 to n
// numbers the messages of each priority separately, prefixed by a rank (n minus the priority):
//
//	id = rank << 54 | number
//
// So a requeued message goes back to its place among the messages of the same priority. Each priority
// has its own high-water mark and its own redelivery mark, which is the id up to which messages are
// marked as redelivered (see Level).
//
// A queue of type quorum orders its ranks differently, and has only rank 0 until a message needs
// another: see quorum_priority.go.
//
// # Delayed messages
//
// A message with a delay waits outside its queue's priority levels, under an id from FirstDelayed on.
// It is due at the batch's time plus the delay. The leader then proposes the op Due, which gives the
// message the next id of its priority. From then on the message is an ordinary ready message, and its
// TTL runs. It still refers to the entry of its publish, so the order of ids is no longer the log's.
//
// The section of a checkpoint (tag 1) has this layout:
//
//	last id(v) |
//	details(v)     | { id - previous id(v) | expiration in ms + 1(v) | makes room << 32 + body's size + 1(v) | hash of the key(v) }… |
//	messages(v)    | { id - previous id(v) | index - previous index(v) | offset << 32 + size(8) |
//	                   deliveries(v) | due in ms << 8 + rank(8) }… |
//	stamps(v)      | { stamp - previous stamp(v) | due in ms(8) }… |
//	ready since(v) | { id - previous id(v) | when(8) }…
//
// A checkpoint stores each message's log index as the difference from the previous message's: see "Checkpoint".
// Among ready messages, a delay can make that difference negative. So from version 10 on, it is signed for the
// ready messages of every queue.
//
// # Queues of limited length
//
// The limits count ready messages, or the bytes of their bodies (body_sizes.go). Only the leader knows which messages
// are ready. x-overflow determines which component enforces the limits:
//
//   - drop-head: after each dispatch, the dispatcher removes the oldest messages until the queue
//     fits. Under a later leader, the queue might be short enough to keep and deliver those messages.
//     A message could then be both dead-lettered and delivered. So messages that will be dead-lettered
//     are first marked as dropped in the log.
//   - reject-publish, reject-publish-dlx: the state machine decides, so that a publish has the
//     same outcome each time it is submitted. To count the ready messages, the machine subtracts
//     the unacked messages from all the queue's messages. The leader reports the unacked messages
//     (ReportUnacked) before the publishes of a batch. If the queue has consumers, the reported
//     number is up to two log entries old. Without consumers the number is exact. The leader also
//     reports the "capacity": how many more messages the consumers could receive. That many ready
//     messages are about to be delivered, so they don't count towards the limit.
//
// The machine remembers each session's refused publishes (the last 1024 runs of consecutive ops), so
// that a resubmission gets the same results. If a resubmitted publish is older than that record and may have hit a full
// queue, it is reported as refused, even if it was enqueued. A refusal does not promise that no queue has the message.
//
// # Delayed retry
//
// In a queue with Settings.Retry, a Requeue or a Return may make a message pause. A Return with the reason SetAside
// (5), or with a pause of its own, does so in any queue. The message keeps its id and its place, but is neither ready nor
// unacked. The pause begins at the batch's time, and the op Due ends it. A message above its delivery limit doesn't
// pause. The delivery count leaves some returns out (see Reason), so a second table counts all returns.
//
// The settings' field (tag 12) and the section of a checkpoint (tag 2) have these layouts:
//
//	field   = after failure + 2 × after return(1) | min in ms(v) | max in ms(v) | multiplier(v)
//	section = returned(v) | { id - previous id(v) | returns(v) }… |
//	          paused(v)   | { id - previous id(v) | end of the pause(8) }…
//
// # Streams
//
// The settings' field (tag 16) and the section of a checkpoint (tag 6) have these layouts. Times are in ms:
//
//	field   = segment bytes(v) | max bytes(v) | max age(v) | filter bytes(v)
//	section = first offset(v) | offset of the last chunk(v) |
//	          segments(v) | { messages(v) | chunks(v) | bytes(v) | oldest time(v) | newest time(v) }… |
//	          stored offsets | producers
//	names   = count(v) | { name size(v) | name | value(v) | index of its entry(v) }…, for each of these two
//
// A second section (tag 7) follows if the stream has turns or claims on producers' names (stream_epochs.go), or a
// segment whose skew is not 0. The skew is the wall clock's lead over the group's clock (stream_time.go):
//
//	section = names, for turns | names, for claims | skew(z) for each segment
//
// A third section (tag 10) holds the offset(v) of the latest op CutStream, if there was one. A fourth (tag 13)
// holds a stream's jumps: count(v) | (first offset(v) | next offset(v))….
//
// Each replica encodes the messages of a chunk itself, with package convert. All replicas must get the same bytes, so a
// release must not change that package's output.
//
// # Checkpoint
//
//	checkpoint = "MMQC" | version(1)=14 | applied index(v) | now(8) |
//	             sessions(v) | { session(8) | sequence(v) | seen(8) | refusals }… |
//	             recipients(v) | session(8)… |
//	             queues(v)   | queue… | copies(v) | { queue(8) | epoch(v) | messages(v) | message… }… |
//	             moved away(v) | queue(8)… | entry times(v) | { index - previous index(v) | batch's now(8) }… |
//	             producers(v) | { producer | user size(v) | user | seen(8) | windows }… | "END\n"
//	windows    = count(v) | { epoch(v) | queue(v), or 0 for all | window }…
//	queue      = id(8) | settings size(v) | settings | arrived(1) | arrival (optional) | level… |
//	             messages(v) | message… |
//	             expirations(v) | { id - previous id(v) | when(8) }… |
//	             body sizes(v) | { id - previous id(v) | body's size + 1(v) }… |
//	             unacked messages(v) | their bytes(v) | capacity(v) |
//	             departed(1) | deaths(v) | { id - previous id(v) | death | cause, plus 64 if kept(v) }… | received |
//	             { tag(1) | section }… | 0, tags ascending
//	section 4  = keys(v) | { id - previous id(v) | hash of the message's key(8) }…
//	section 5  = received, for tracked publishes
//	section 8  = epoch(v) | flags(1): 1 sealed, 2 frozen
//	section 9  = annotated messages(v) | { id - previous id(v) | size(v) | entry.Annotations }…
//	section 11 = ages(v) | { id - previous id(v) | ready since(8) }…
//	section 12 = raised limit of messages, or 0(v) | raised limit of bytes, or 0(v)
//	received   = forgotten(8) | streams(v) |
//	             { stream(8) | latest(8) | runs(v) | { first(v) | last - first(v) }… }…
//	arrival    = number(8) | since(8) | flags(1): 1 all have arrived, 2 delayed ones will come,
//	             4 the number is an epoch |
//	             for each rank: limit(v), minus rank << 54 |
//	             former ids that have arrived: runs(v) | { first(v) | last - first(v) }… |
//	             former producers(v) | { size(v) | producer and user | window | with flag 4: idle in ns(v) }…
//	level      = last id(v) | high-water mark(v) | redelivery mark(v), one level for each rank,
//	             all ids minus rank << 54
//	refusals   = floor(v) | runs(v) | { sequence(v) | first op(v) | last - first(v) }…
//	message    = id - previous id(v) | index - previous index(v) |
//	             offset(v) | size(v) | deliveries(v)
//	window     = checksums (optional) | highest(v) | highest - first(v) | words(v) | word(8)…
//	checksums  = 0(1) | count(v) | checksum(4)…, for the sequences from 1 on
//
// Sessions and queues are sorted by id, so that equal states have equal bytes. Producers are sorted
// by their last publishes. The time of a log entry is stored if the entry has messages that expire by
// their queue's TTL. An expiration is stored for each message that has its own expiration. In a queue
// with priorities, a message may be in an earlier entry than the previous message, so the difference
// of their indexes is signed (z).
//
// No released broker wrote checkpoint versions 1 to 5. Versions 6 to 13 are still read:
//
//	6  has no field "user" in producers
//	7  has no arrivals
//	8  has no fields "departed", "deaths" and "received"
//	9  has no sections
//	10 has one window in place of "windows"
//	11 has no field "queue" in windows
//	12 has no field "copies"
//	13 has no field "moved away"
//
// The checkpoint does not store how many messages refer to each entry. That number is recomputed from the
// messages, so it can't disagree with them. The checkpoint has no checksum, because its file has one.
package queue
