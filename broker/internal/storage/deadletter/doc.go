// Package deadletter publishes dead messages to the dead-letter exchanges of their
// queues: once, in order, and without blocking other work.
//
// A broker has one Worker. The leader of a queue group (package queuegroup) hands the worker a Job
// when messages die. Messages die when they are rejected, expire, are requeued too often, or exceed
// their queue's length limit. The worker reads their bodies, routes them by the topology, and submits
// the dead letters through this broker's gateways (package gateway).
//
// # The life of a job
//
//  1. The group's leader appends a log entry that marks the messages as dead, which gives each
//     message a number. The messages stay in their queue. Worker.Take appends the job to that queue's
//     backlog of jobs.
//  2. The worker reads the messages in batches (batch.go), records the death in their
//     headers (headers.go), and routes them.
//  3. The worker submits the dead letters to the groups of their target queues (publish.go).
//  4. The original messages are settled, which removes them from their queue. If the dead letters
//     stay in the same group and no target has a length limit, one log entry enqueues them and settles
//     the originals. Otherwise a separate entry settles the originals once all dead letters are committed.
//  5. Job.Done is called, in the order of the queue's jobs.
//
// A crash or stop before step 4 leaves the messages in their queue, where the next
// leader finds them and dead-letters them again. The target queues recognize the
// repeated dead letters by their numbers: see "Dead letters" in package queue.
//
// A queue that ends with its connection leaves the topology while its jobs may be unfinished. Its group
// keeps the queue and its last record until those jobs are done: see Source.LastRecord.
//
// As in RabbitMQ, a message is dropped if it has no route or its dead-letter exchange is missing, unless it is kept already.
// The worker reports each message to its group as delivered or as discarded, with the cause (fates.go).
//
// The worker settles only the messages that all their targets have taken, and the job ends all the same. The group's
// leader hands the others over again later: see kept.go in package deaths. A queue's strategy can widen or
// narrow these cases (strategy.go).
//
// # Blocked jobs
//
// The worker's goroutine never waits for a group or for the topology. A job that must wait blocks
// only its own queue's backlog; other queues continue. A job waits for one of four reasons:
//
//   - Too many dead letters to the target group are not committed yet (see groupWindow), for
//     example because that group has no leader. The job continues when they are committed.
//   - A broker is low on the memory or the disk space that the dead letter needs. Package room says when the
//     job continues. That can take days, so no client waits for it: see waiting.go in package deaths.
//   - The target queue is being relocated. The job continues when the queue has arrived in its new
//     group, or when the attempt to relocate it has ended.
//   - This broker's topology is stale, so it may lack the target queue. The job continues when the
//     broker has all topology changes that were committed before the job began.
package deadletter
