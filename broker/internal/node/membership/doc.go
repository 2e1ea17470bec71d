// Package membership manages one broker's membership in its cluster, from joining to removal. The
// package "cluster" decides what the member list should be, and the package "metadata" replicates that
// list. This package requests changes and carries out their local effects.
//
//	endpoint.go            connecting, announcing this broker's address, letting others join a standalone broker
//	founding.go        whether a listed broker founds a cluster, joins one, or waits
//	former_cluster.go  listening for brokers that joined later, which an empty founder doesn't know
//	survey.go          asking brokers whether they have a cluster
//	join.go            the join request, and the answer to it
//	member.go          reacting to changes of the member list
//	replicas.go          opening and dropping this broker's replicas of queue groups
//	lost_queues.go     deleting the in-memory queues of an unreachable broker
//	removal.go         learning that this broker was removed
//	takeover.go        learning that a standby was promoted
package membership
