// Package membership manages one broker's membership in its cluster, from joining to removal. The package
// "placement" decides what the member list should be, and the package "metadata" replicates that list. This package
// requests changes and carries out their local effects.
//
// A "listed" broker is named in --cluster. The listed brokers that create a cluster are its "founders". An "empty"
// broker has no data yet. A "survey" asks other brokers whether they have a cluster.
//
//	endpoint.go        connecting, announcing this broker's address, letting others join a standalone broker
//	founding.go        whether a listed broker founds a cluster, joins one, or waits
//	former_cluster.go  listening for brokers that joined later, which an empty founder doesn't know
//	survey.go          asking brokers whether they have a cluster
//	namesakes.go       stopping one of two brokers that external NATS can't keep apart
//	other_founders.go  detecting listed brokers that run in another cluster
//	announce.go        writing this broker's address and zone (zone.go) into the member list
//	join.go            the join request, and how a broker sends it
//	join_answer.go     how a member answers that request
//	member.go          reacting to changes of the member list
//	replicas.go          opening and dropping this broker's replicas of queue groups
//	lost_queues.go     deleting the in-memory queues of an unreachable broker
//	port_watch.go      telling a broker that has crashed from a silent one
//	removal.go         learning that this broker was removed
//	takeover.go        learning that a standby was promoted
//	former_site.go     telling empty brokers at the lost site of that promotion
package membership
