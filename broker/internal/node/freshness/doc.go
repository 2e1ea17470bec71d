// Package freshness proves that this broker's topology has every change that was answered to a client.
//
// # The danger
//
// A client binds a queue through broker A, and gets the answer. It then publishes through broker B. If B was paused or
// partitioned, its topology may still lack the binding. B would confirm the message, and the queue would never get it.
//
// B could ask the topology's leader for the latest changes before it routes a publish. That is called a refresh, and
// costs two round trips. A proof costs one, and B may route the publish meanwhile. No clock decides whether a proof holds.
//
// # The protocol
//
//  1. B writes an admission into the topology's log. That entry asks the other brokers to wait for B.
//  2. A answers a change only after each admitted broker has applied it. If B takes too long, A first commits a skip,
//     which is an entry that ends B's admission. See metadata.Store.Change.
//  3. So B has all answered changes as long as nobody has skipped it. But if B lags behind, it lacks the skip too.
//  4. B therefore asks voters of the topology for their last landmarks. That is the last entry about admissions, skips
//     or members that a voter has stored. If B has applied that entry, the voter vouches for B.
//  5. The proof is complete once a majority has vouched. A majority stores each committed entry, so one of these voters
//     would have reported a skip.
//
// If B has no admission, or no majority vouches, a refresh completes the proof instead. B's topology is then up to date
// too. But the routes that B has used meanwhile may have been outdated: see Proof.Kept.
//
// An admission is valid only for the process that asked for it. After a restart, B may have applied fewer entries than it
// has announced to A before, and A would not wait for those entries again.
package freshness
