// Package broker runs a broker. It owns the configuration and the order in which the parts start
// and stop. It wires up the packages in broker/internal, which do the work. The page
// docs/contributing/architecture.md draws their layers, and follows a message through them.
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
// # Adding a listener or a setting
//
// The ports, the flags, the local cluster, the health checks and the translation of RabbitMQ's files all derive from
// the table protocolconf.Listeners.
//
//   - A listener needs a row there. Tests then ask for its field in config.go, and for its port in the packages.
//   - A protocol's server starts in package servers. Package oldbroker names the protocol for a migration's report.
//   - A plugin's name goes into a table of protocolconf/plugins.go. Our plugins.go opens and closes its ports.
//   - A setting of all servers is a field of transport.Settings, which serverSettings fills.
//   - A TLS option is read in package tlsconf, and takes effect in package certificates.
//   - A key of rabbitmq.conf needs a row in package rabbitkeys, and a translation in package rabbitconf if it has an
//     effect. Then run `make generate`.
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
