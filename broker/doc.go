// Package broker runs a broker. It owns the configuration and the order in which the parts start
// and stop. It wires up the packages in broker/internal, which do the work. The page
// docs/contributing/architecture.md lists those packages, and follows a message through them.
//
// To read the wiring, begin with start.go and shutdown.go. storage.go, open.go and servers.go create
// the parts, ready.go waits for them, and events.go passes events between them.
//
// Broker keeps the order, and leaves the longer steps to types of their own:
//
//	at the start   founder, groupWaiter, provisioner and startGate
//	while it runs  gatewayTicker, partitionWatch, clusterAlarms, queueUsage and emitters
//	at the stop    lastCommits
//
// # Overload
//
// When the processors can't keep up, the order of the work matters. If work ran in order of
// arrival, a heartbeat, a vote or a group's loop would wait for hundreds of connections at each
// step. Other brokers would then consider this broker lost. So connections are throttled in three
// packages:
//
//	slots        at most two connections per processor work at the same time
//	raftgroup    in each round, a group's loop first does the work for raft and elections, and
//	             then handles at most 256 other calls
//	amqp091   at most 16 MiB and 1,024 submissions are in flight to a group; the rest
//	             stays in the clients' sockets
package broker
