// Package simulation plays whole brokers in virtual time: they start with broker.Start, and clients speak
// the real protocols to them. Only the disk, the network and nats-server are replaced.
//
//	world     processes with clocks of their own, and sockets between them
//	bus       carries the backbone's frames, in place of nats-server
//	stage     what the clients share: queues, phases, the history
//	ledger    the judge
//	…clients  one troupe of clients for each protocol
//
// This package has the runs, as tests. A seed draws a plan: the brokers, the troupes, and some kinds of
// faults. docs/contributing/simulation.md has the commands.
package simulation
