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
//  1. The group's leader writes to the log that the messages are dead, which gives each message a
//     number. The messages stay in their queue. Worker.Take appends the job to that queue's backlog
//     of jobs.
//  2. The worker reads the messages in batches (batch.go), records the death in their
//     headers (headers.go), and routes them.
//  3. The worker submits the dead letters to the groups of their target queues (publish.go).
//  4. The messages are settled, which removes them from their queue. If the dead letters
//     stay in the same group, one entry does both. Otherwise a separate entry settles
//     the messages once all dead letters are committed.
//  5. Job.Done is called, in the order of the queue's jobs.
//
// A crash or stop before step 4 leaves the messages in their queue, where the next
// leader finds them and dead-letters them again. The target queues recognize the
// repeated dead letters by their numbers: see "Dead letters" in package queue.
//
// Below format level 2, dead messages have no numbers. At those levels a dead letter may be enqueued
// twice, and the next leader may deliver the original message again.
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
//	relocating target  the target queue has arrived in its new group, or the attempt to relocate
//	                   it has ended.
//	stale topology     this broker has all topology changes that were committed before the job
//	                   began. Without them, the broker may not know the target queue yet.
package deadletter
