// Package queue is the pure part of a queue group: it does no I/O, reads no clock and starts no
// goroutine.
//
//   - Machine is the replicated state machine. Every replica applies the same
//     committed entries and has the same queues, messages and sessions.
//   - Dispatcher exists only on the leader. It remembers which channel was given
//     which message, and decides which consumer gets the next one.
//
// The leader's loop (broker/internal/queuegroup) owns both, on one goroutine:
//
//  1. Machine.Apply applies an entry and fills an Effects.
//  2. Dispatcher.Applied learns from the Effects which messages were added, removed or requeued.
//  3. Dispatcher.DispatchPending gives ready messages to consumers.
//  4. Changes that consumers or the dispatcher ask for are proposed as ops of the next
//     entry. The dispatcher never changes its Machine.
//
// # Which consumer gets the next message
//
//  1. The ready message with the lowest id is next. Its priority is part of its id.
//  2. It goes to the consumer with the highest priority; among equals, round-robin.
//  3. A consumer is skipped while its own or its channel's prefetch is used up, while too
//     many of its deliveries are unwritten, while it is suspended or paused, and while
//     another consumer is the queue's single active consumer.
//  4. A message above the delivery high-water mark waits until a higher mark is applied.
//
// # Index of the code
//
//	a committed entry is applied                    apply.go: Machine.Apply
//	a policy changes a queue's settings             policy.go: Machine.configure
//	a full queue refuses a publish                  overflow.go: Machine.refuses
//	a producer's repeated publish is recognized     producer.go: Machine.isNew
//	a consumer is given the next message            deliver.go: Dispatcher.DispatchPending
//	a consumer can receive, or is skipped           consumer.go: consumer.canReceive
//	basic.get                                       deliver.go: Dispatcher.Get
//	an ack, a nack with requeue, a reject           settle.go: Dispatcher.Settle, Requeue, Reject
//	a requeued message is ready again               settle.go: Dispatcher.Applied
//	a channel is closed                             settle.go: Dispatcher.CloseChannels
//	the high-water mark is raised                   high_water.go: Dispatcher.AppendReserves
//	a message expired, or was requeued too often    removal.go: Dispatcher.Removable
//	a queue is too long and drops its head          max_length.go: Dispatcher.dropHeads
//	the single active consumer is replaced          single.go: Dispatcher.replaceActive
//	a gateway's link breaks, and it resumes         suspend.go: Dispatcher.Suspend, Resume
//	a new leader learns the unacked messages        dispatcher.go: Dispatcher.RestoreUnacked
//	a checkpoint is written, and read               checkpoint.go, restore.go
//	a backup is read, and restored                  backlog.go, restored.go
//	a death is numbered, and inherited              death.go
//	a repeated dead letter is recognized            dead_letter.go: Machine.receive
//	a queue is relocated from another group         arrival.go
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
// A message stays in the requeuing state until its Requeue op is applied. Every state except the
// ready state counts as unacked.
//
// # Replicated state and leader-only state
//
//	in the log (Machine)                         on the leader alone (Dispatcher)
//	-------------------------------------------  -----------------------------------------
//	queues, their settings and messages          consumers, their limits and priorities
//	how often each message was requeued          which channel has which delivered message
//	which messages are dropped or dead           which messages are settling or requeuing
//	which gateways' sessions are recipients      which messages are expired or over the limit
//	delivery high-water marks
//
// So a new leader starts with all messages ready, until the gateways report which messages their
// channels hold (RestoreUnacked).
//
// No leader delivers a dropped message (Drop). Such a message only waits for its dead letter to be
// published. A message that a full queue refuses with reject-publish-dlx is enqueued in that state.
//
// # Redelivery
//
// A delivery must be marked as redelivered if a client may have seen the message before. The rules:
//
//  1. A message that was requeued is redelivered. Its delivery count says so.
//  2. Before a message leaves the leader, the log records two things. First, the queue's delivery
//     high-water mark is at least the message's id (Reserve). Second, the session of the consumer's
//     gateway is a recipient (AddRecipient), which means that it may hold deliveries. The mark is
//     raised in advance, so that deliveries rarely wait for the log.
//  3. A session stops being a recipient (RemoveRecipient) when all its messages are settled or
//     requeued.
//  4. Each recipient reports its unacked messages to a new leader. If all answer, the leader
//     knows exactly which messages clients may have seen.
//  5. If a recipient doesn't answer, all messages up to the high-water marks are marked as
//     redelivered (MarkRedelivered). That includes undelivered messages, but none that
//     are enqueued later. Delivery counts don't change.
//  6. If all recipients answered, a message that no channel holds may still precede a message
//     that was delivered. In that case the earlier message was lost between the old leader and one
//     of several consumers. It is marked as redelivered, since its next consumer may have seen
//     later messages: see Recovered.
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
//	DeleteEmpty          18 | queue(8) | ranges (not ready)
//	UserProducerSequence 19 | producer | user size(v) | user | as ProducerSequence from sequence on
//	Restored             20 | deliveries(v) | redelivered(1) | an op 1, 9 or 16
//	Adopt                21 | queue(8) | settings size(v) | settings | size(v) | arrival | redeliver to(v), of each rank |
//	                          received, if it has any
//	Relocated            22 | former id(v) | as Restored from deliveries on
//	Arrived              23 | queue(8)
//	Abandon              24 | queue(8) | number(8)
//	Configure            25 | queue(8) | settings size(v) | settings
//	Die                  26 | queue(8) | cause(v) | stream(8) | first sequence(v) | ranges
//	DeadLetter           27 | death | settled(v) | an op 1, 9 or 16
//	Depart               28 | queue(8) | number(8)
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
// plus the smaller of the two.
// An empty payload is an empty batch (raft's own entries at the start of a term).
//
// # Producers
//
// A submission is applied once, identified by its session and sequence, so a broker's gateway
// may send it to one leader after another. A client that loses its broker has no such protection:
// it publishes again through another broker, in another session, and the first copy may
// still arrive. So a client may name itself as a producer and number its publishes. Each
// group remembers which of the last 8192 numbers of a producer it has enqueued:
//
//   - A number that was enqueued before is confirmed and not enqueued again.
//   - A number below those 8192 is refused: it is unknown whether it was enqueued.
//   - A publish that no queue took, because its queues are gone, is not remembered.
//
// A producer is identified by vhost, user and name, so another user can't use up its numbers.
// Version 0.1.0 did not record the user (it wrote op 10 instead of op 19). The numbers that it recorded
// stay under the key of vhost and name for a day after the upgrade. Lookups check that key too, so a
// publish that is retried after the upgrade is recognized. A duplicate is still possible in one
// case: the retry (with a user) is enqueued, and the first copy (without a user) arrives after it.
//
// Producers are forgotten after a day without a publish. Above 100,000 producers or 64 MiB, the
// least recently active producers are forgotten.
//
// # Dead letters
//
// A dead letter is enqueued in one group, and then the original message is settled in another, the
// source group. If the source's leader is lost in between, the next leader publishes the dead letter
// again. These rules ensure that the dead letter is still enqueued only once:
//
//  1. The leader logs the death before it publishes anything (Die). That gives the message a
//     stream and a sequence. Later leaders publish it with the same values, in the same order.
//  2. Each target queue remembers which sequences of each stream it has received, and keeps that
//     record when the queue is relocated to another group.
//  3. Each dead letter says up to which sequence the source has settled its dead messages. That
//     closes the gaps left by dead letters that went to other queues, so the record stays small.
//
// A stream is forgotten a day after its last death, or earlier if the group's streams have more than
// maxStreamRuns runs of sequences. A dead letter that may belong to a forgotten stream is enqueued.
// That letter and the messages before it are marked as redelivered.
//
// The deduplication for producers is not reused here, because it would lose dead letters in three
// ways. It refuses a sequence below the window. It keeps one record for the whole group. And it lets
// one full queue keep a message out of all the other queues.
//
// # Priorities
//
// Messages are delivered in the order of their ids. A queue with priorities 0 to n
// numbers the messages of each priority separately, prefixed by a rank (n minus the priority):
//
//	id = rank << 54 | number
//
// So a requeued message goes back to its place in its priority. Each priority has its own
// high-water mark and redelivery mark (Level).
//
// # Queues of limited length
//
// The limits count ready messages, and only the leader knows which messages are ready. x-overflow
// determines which component enforces the limits:
//
//   - drop-head: after each dispatch, the dispatcher removes the oldest messages until the queue
//     fits. A later leader might have room for those messages and deliver them. So messages that
//     will be dead-lettered are first marked as dropped in the log.
//   - reject-publish, reject-publish-dlx: the state machine decides, so that a publish has
//     one outcome, however often it is submitted. It counts the queue's messages minus the
//     unacked ones, which the leader reports (ReportUnacked) before the publishes of a
//     batch. If the queue has consumers, that count is up to two entries old. Without
//     consumers it is exact.
//
// Only a message's body counts towards a byte limit.
//
// The machine remembers each session's refused publishes (the last 1024 runs of ops), so that a
// resubmission gets the same results. An older publish that may have hit a full queue is also reported
// as refused. This is allowed because a refusal does not promise that the message is in no queue.
//
// # Checkpoint
//
//	checkpoint = "MMQC" | version(1)=9 | applied index(v) | now(8) |
//	             sessions(v) | { session(8) | sequence(v) | seen(8) | refusals }… |
//	             recipients(v) | session(8)… |
//	             queues(v)   | queue… |
//	             entry times(v) | { index - previous index(v) | batch's now(8) }… |
//	             producers(v) | { producer | user size(v) | user | seen(8) | window }… | "END\n"
//	queue      = id(8) | settings size(v) | settings | arrived(1) | arrival, if it has | level… |
//	             messages(v) | message… |
//	             expirations(v) | { id - previous id(v) | when(8) }… |
//	             body sizes(v) | { id - previous id(v) | body's size + 1(v) }… |
//	             unacked messages(v) | their bytes(v) | capacity(v) |
//	             departed(1) | deaths(v) | { id - previous id(v) | death | cause(v) }… | received
//	received   = forgotten(8) | streams(v) |
//	             { stream(8) | latest(8) | runs(v) | { first(v) | last - first(v) }… }…
//	arrival    = number(8) | since(8) | all(1) | limit(v), of each rank, less rank << 54 |
//	             former ids that came: runs(v) | { first(v) | last - first(v) }… |
//	             former producers(v) | { size(v) | producer and user | window }…
//	level      = last id(v) | high-water mark(v) | redeliver to(v), of each rank, less rank << 54
//	refusals   = floor(v) | runs(v) | { sequence(v) | first op(v) | last - first(v) }…
//	message    = id - previous id(v) | index - previous index(v) |
//	             offset(v) | size(v) | deliveries(v)
//	window     = highest(v) | highest - first(v) | words(v) | word(8)…
//
// Sessions and queues ascend by id, so that equal states have equal bytes. Producers come
// in the order of their last publishes. Entry times are kept for entries with messages
// that expire by their queue's TTL; expirations are kept for messages with their own expiration. In a
// queue with priorities, a message may lie in an earlier entry than the previous message,
// so the difference of their indexes is signed (z).
//
// No released broker wrote checkpoint versions 1 to 5. These older versions are still read:
//
//	6  without users of producers: written while no producer has a user
//	7  without arrivals: written while no queue has come from another group
//	8  without departed, deaths and received: written while no queue uses these fields
//
// The number of references to each entry is not stored but counted from the messages, so a checkpoint
// can't contradict itself. The checkpoint has no checksum, because its file has one.
package queue
