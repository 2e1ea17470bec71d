// Package deadletter publishes dead messages to the dead-letter exchanges of their
// queues: once, in order, and without holding up anything else.
//
// A broker has one Worker. The leader of a queue group (package queuegroup) hands it a
// Job when messages of a queue are dead: rejected, expired, returned too often, or too
// many for their queue. The worker reads their bodies, routes them by the topology, and
// submits the dead letters through this broker's gateways (package gateway).
//
// # The life of a job
//
//  1. The group's leader logs that the messages are dead, which numbers them. They stay in
//     their queue. Worker.Take puts the job behind the others of that queue.
//  2. The worker reads the messages in batches (batch.go), records the death in their
//     headers (headers.go), and routes them.
//  3. It submits the dead letters to the groups of their queues (publish.go).
//  4. The messages are settled, which removes them from their queue: by the entry that
//     holds the dead letters if those go to queues of the same group, by an entry of its
//     own once all dead letters are committed if not.
//  5. Job.Done is called, in the order of the queue's jobs.
//
// A crash or stop before step 4 leaves the messages in their queue, where the next
// leader finds them and has them dead-lettered again. The target queues recognize the
// repeated dead letters by their numbers: see "Dead letters" in package queue.
//
// Below format level 2 deaths have no numbers. Then a dead letter may be enqueued twice,
// and the next leader may deliver its message again.
//
// A message that no queue takes is settled and so dropped, as in RabbitMQ, and so is one
// whose dead-letter exchange is missing.
//
// # What a job waits for
//
// The worker's goroutine waits for no group and not for the topology. A job that has to
// is blocked, together with the backlog of its queue, and other queues go on:
//
//	blocker            the backlog goes on when
//	a groupWindow      earlier dead letters to that group are committed. A group without
//	                   a leader fills its window.
//	moving target      a queue that the dead letters go to has changed its group, or stays.
//	stale topology     this broker has all changes of the topology up to the job. Without
//	                   them it may not know the queue yet that the dead letters are for.
package deadletter
