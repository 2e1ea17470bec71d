// Package registry keeps the topology's registry of queues in agreement with the queue groups. It declares,
// deletes and expires queues. Each job has a type of its own: see Jobs.
//
// # A queue in two places
//
// A queue exists in its group, which holds its messages, and in the registry, which routes
// publishes and resolves names.
//
//	declare  1. create it in its group   2. register it
//	delete   1. delete it in its group   2. unregister it
//
// In this order, a new queue exists in its group before any publish can be routed to it. The Reconciler repairs the
// effects of a crash between the two steps. It runs when a standalone broker starts, and once a minute on each
// group's leader. It may mistake a slow broker for a crashed one, and undo that broker's step 1. Step 2 must then fail.
// So step 2 carries a fence, which is the condition that no repair has happened since before step 1: see fence.go.
//
// If a broker can't unregister a queue because the topology has no majority, the broker retries
// later. Each retry first checks that the queue is still absent from its group: see Removals.
//
// A vhost's queues on disk are deleted in the same order: see delete_vhost.go. Any other queue that is deleted along
// with its vhost, connection or broker is unregistered first. Every broker then deletes the queue from the groups that
// the broker leads: see Discarder. A group passes the queue's pending dead letters to their targets before it deletes
// the queue, unless the vhost is gone.
//
// While a queue is held, its record names the destination in Next, and that group may have the queue too. Former is
// set only by an older release. Both fields are 0 otherwise. See package grouping.
//
// # How does a policy change a queue?
//
//  1. The topology applies the policy and lists the affected queues.
//  2. The topology's replica passes them to Policies.Apply.
//  3. queueargs.Settings merges each queue's arguments with its policies.
//  4. The leader of the queue's group proposes the merged settings if they differ from the current
//     ones (Policies.Apply in package queuegroup). Each new leader repeats that check, and so
//     does the Reconciler.
package registry
