// Package metadata holds this broker's replica of the topology: vhosts, users, permissions,
// exchanges, bindings and the registry of queues. It also implements the operations that involve
// both the registry and a queue's group: declaring, deleting and expiring queues.
//
// Every connection reads the replica (Store.View). Changes go through the topology's leader
// (Store.Change). Package leaders elects that leader in the same way as for any other group. The
// pure state machine is internal/model/topology.
//
// # How does a policy change a queue?
//
//  1. The topology applies the policy and lists the affected queues (topology/policy.go).
//  2. replica.Apply passes them to Store.applyPolicies (policies.go).
//  3. queueargs.Settings merges each queue's arguments with its policies.
//  4. The leader of the queue's group proposes the merged settings if they differ from the current
//     ones (Group.ApplyPolicies in package queuegroup). Each new leader repeats that check, and so
//     does Reconcile.
//
// # Which group has a queue?
//
// A new queue is assigned to a group (assignment.go). It can later be relocated to another group
// (relocation.go), by an operator or to even out the groups (spread.go).
//
// # A queue in two places
//
// A queue exists in its group, which holds its messages, and in the registry, which routes
// publishes and resolves names.
//
//	declare  1. create it in its group   2. register it
//	delete   1. delete it in its group   2. unregister it
//
// In this order, a new queue exists in its group before any publish can be routed to it. Reconcile
// repairs the effects of a crash between the two steps. It runs when a standalone broker starts,
// and once a minute on each group's leader.
//
// If a broker can't unregister a queue because the topology has no majority, the broker retries
// later. Each retry first checks that the queue is still absent from its group: see the type "removals".
//
// A queue that is deleted along with its vhost, connection or broker is unregistered first. Every
// broker then deletes the queue from the groups that the broker leads. A group finishes the queue's dead
// letters before it deletes the queue, unless the vhost is gone.
package metadata
