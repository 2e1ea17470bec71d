// Package metadata holds this broker's replica of the topology: vhosts, users, permissions,
// exchanges, bindings and the registry of queues. It also implements the operations that involve
// both the registry and a queue's group: declaring, deleting and expiring queues.
//
// Every connection reads the replica (Store.View); changes go through the topology's
// leader (Store.Change), which package cluster elects as in any other group. The pure
// state machine is internal/topology.
//
// # A queue in two places
//
// A queue exists in its group, which holds its messages, and in the registry, which routes
// publishes and resolves names.
//
//	declare  1. make it in its group   2. register it
//	delete   1. delete it in its group 2. unregister it
//
// In this order, a new queue exists in its group before any publish can be routed to it. Reconcile
// repairs the effects of a crash between the two steps. It runs when a standalone broker starts,
// and once a minute on each group's leader.
//
// If a broker can't unregister a queue because the topology has no majority, it retries later,
// provided that the group still lacks the queue: see removals.
//
// A queue that is deleted along with its vhost, connection or broker leaves the registry first.
// Every broker then drops it from the groups that it leads.
package metadata
