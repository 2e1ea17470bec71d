// Package peers holds what this broker knows about the other brokers.
//
//   - [Table] knows which brokers are reachable. It trusts a broker only with the data directory that it first met.
//   - [Routes] knows which brokers can't reach each other.
//   - [Statuses] exchanges alarms, clocks, client addresses and the usage of limits.
//   - [Overview] combines those three for each broker.
//   - [AppliedIndexes] exchanges each broker's index in the topology's log, so that a queue declared at one
//     broker is usable at every broker.
//
// # What happens when the route between two brokers breaks?
//
// The other brokers still reach the two brokers at the ends of that route. Each end reports that it
// can't reach the other, and the other brokers relay the report (routes.go). Both ends transfer
// leadership of their groups to a broker that all brokers can reach. This happens before the ends
// consider each other down, so their clients' unacked deliveries are not requeued. An in-memory queue
// can't move to another broker. So if such a queue is at one end, clients at the other end can't reach
// the queue until the route works again.
package peers
