// Package deadletter publishes dead messages to the dead-letter exchanges of their
// queues: once, in order, and without blocking other work.
//
// A broker has one Worker. The leader of a queue group (package queuegroup) hands it a Job when
// messages die: they are rejected, expire, are requeued too often, or exceed their queue's length
// limit. The worker reads their bodies, routes them by the topology, and submits the dead letters
// through this broker's gateways (package gateway).
//
// # The life of a job
//
//  1. The group's leader logs that the messages are dead, which assigns each a number. They stay
//     in their queue. Worker.Take appends the job to the other jobs of that queue.
//  2. The worker reads the messages in batches (batch.go), records the death in their
//     headers (headers.go), and routes them.
//  3. It submits the dead letters to the groups of their queues (publish.go).
//  4. The messages are settled, which removes them from their queue. If the dead letters
//     stay in the same group, one entry does both. Otherwise a separate entry settles
//     the messages once all dead letters are committed.
//  5. Job.Done is called, in the order of the queue's jobs.
//
// A crash or stop before step 4 leaves the messages in their queue, where the next
// leader finds them and dead-letters them again. The target queues recognize the
// repeated dead letters by their numbers: see "Dead letters" in package queue.
//
// Below format level 2, dead messages have no numbers. Then a dead letter may be enqueued twice,
// and the next leader may deliver its message again.
//
// As in RabbitMQ, a message is dropped if no queue takes it or its dead-letter exchange is missing.
//
// # Blocked jobs
//
// The worker's goroutine never waits for a group or for the topology. A job that must wait blocks
// its own queue's backlog, and other queues continue:
//
//	blocker            the backlog continues when
//	a groupWindow      earlier dead letters to that group are committed. A group without
//	                   a leader fills its window.
//	relocating target  a target queue is in its next group, or the attempt has ended.
//	stale topology     this broker has all changes of the topology up to the job. Without
//	                   them it may not know the target queue yet.
package deadletter
