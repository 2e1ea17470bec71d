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
//
// # Gaps
//
// The runs don't play a pause of over 100 ms whose clock runs on, a disk whose reads or writes block, or a network
// whose writes block. Shovels lead back into the same cluster. Some checks are weaker than the manual:
//
//   - The ledger compares bodies, but no properties. It doesn't judge the order of dead letters, or whether an active
//     consumer is the only one.
//   - Any fault counts as trouble for all queues, until 5 s after its end, and an ack counts as stored only after a
//     second without trouble. So the runs without faults judge plain acks most strictly.
//   - The ledger doesn't count a shovel's repeats against its prefetch.
//   - A scene of a single feature starts again, or is excused, when a fault meets it.
package simulation
