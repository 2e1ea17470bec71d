// Package placement decides which brokers are members, and which of them hold each group's replicas. It does no I/O.
//
// Functions such as [Join], [Drain] and [BeginSwitch] take a member list and return its next version. The caller
// commits that version in the topology.
//
// The list identifies each broker by a number. Its Groups[0] is the topology, and the queue groups follow. For each
// group, Brokers lists the assigned brokers, the preferred leader first. While the group's replicas move, Before
// lists the previous brokers. A callback named "up" reports whether the broker with a given number is reachable.
//
// # Which brokers have a replica of a group?
//
// The topology's member list records this as the group's placement, and [Layout] is this broker's
// view of that list. The founders (the brokers that create a cluster) compute the first placement
// from their names (first_placement.go). Later, [Rebalance] or an operator (pin.go) changes the placement.
// Rebalancing also spreads each group over the brokers' zones (zones.go).
// assignment.go answers a different question: which group gets a new queue.
//
// # How does a joining broker get its replicas?
//
//  1. A member adds the broker to the member list in the state "joining" ([Join]). The broker gets a
//     replica of the topology, and becomes active once that replica is a voter ([Layout.Align]).
//  2. The topology's leader calls [Rebalance] (rebalance.go), which adds the broker to the placement
//     of one queue group. The broker sees the new placement and opens an empty replica.
//  3. That group's leader adds the broker as a raft learner (nextChange in package leaders) and sends
//     the log to the broker. If the start of the log has been deleted, package snapshot sends a
//     checkpoint first.
//  4. Once the learner has caught up, the leader makes it a voter and removes any member that is no
//     longer in the placement. The leader then reports the group as rebalanced, and step 2 is
//     repeated for the next group.
//
// When a broker is draining or leaving, it gives up its replicas by the same steps (leave.go).
package placement
