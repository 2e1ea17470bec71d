// Package raftgroup runs one replicated group. One goroutine orders the submissions, applies them
// to the group's state machine and confirms them.
//
// The Loop's goroutine owns all of a group's state: the consensus, the state machine (from package
// queuegroup for queues, package metadata for the topology) and the leader's in-memory state. Other
// goroutines pass functions to the Loop with Call, or with CallUrgent for raft and elections.
//
// # Neighbours
//
//	package     role                                           uses or implements
//	gateway     submits clients' publishes and acks            Loop.Submit, After, AfterReadIndex
//	queuegroup  provides a state machine                       StateMachine, Loop.Complete
//	cluster     passes in raft's messages, drives elections    Loop.CallUrgent, SetElections
//	snapshot    sends and receives checkpoints                 Checkpointer
//	replicate   provides the node that the type Raft wraps     Consensus
//	log         stores entries and checkpoints                 Storage, CheckpointLog
//
// # A round
//
// Loop.Run runs rounds as long as there is work. A round has these steps:
//
//  1. Check whether the process was paused. After a long pause a leader steps down; after a short
//     pause it submits a barrier (see "Leadership" below).
//  2. Handle urgent calls, such as completed log writes, and up to 256 other calls, which add submissions.
//  3. Make batches of the pending submissions, and propose each batch as one entry. Stop when two
//     entries are waiting for their fsync. A batch with only acks is delayed by up to AckLinger.
//  4. Apply what is committed. The state machine calls Complete for each submission, which
//     notifies the submitter.
//  5. Check whether this broker leads now, and tell the state machine of a change.
//  6. Confirm submissions whose ack quorum is reached, and answer reads that ReadIndex confirmed.
//  7. Let the state machine deliver messages (AfterRound), and run the elector.
//  8. Set the alarm for the earliest deadline that these steps have named (WakeBy).
//
// # A submission
//
// A submission passes through these states:
//
//	pending    it was passed to Submit
//	proposed   its entry is being written and replicated
//	applied    Complete was called; the OnApplied functions run
//	completed  it is applied and has reached its ack quorum, or it was refused; Done is called
//
// A weak quorum needs fewer replicas than a commit. For a submission with a weak quorum, the loop calls
// OnWeakQuorum while the submission is still in the proposed state. When this broker loses
// leadership, all uncompleted submissions fail with ErrNotLeader, and the gateway resubmits them to
// the next leader. On a standalone broker, a submission that promises nothing is applied and completed
// before its fsync: see early.go.
//
// # Leadership
//
// A leader that is partitioned, or was paused, may not know that it has been replaced. Four
// mechanisms keep it from acting on stale state:
//
//   - The lease: a majority answered recently enough that no other leader can be elected yet.
//   - A barrier: when the lease has run out, the leader delivers nothing and confirms no weak
//     quorum until a newly proposed entry is committed.
//   - ReadIndex: answers about a queue wait until a majority has confirmed the leader.
//   - The read lease: one such confirmation also covers the next few milliseconds, because a new
//     leader waits that long before it serves (read_lease.go).
package raftgroup
