// Package replicate drives the raft core (go.etcd.io/raft/v3, RawNode with
// AsyncStorageWrites) of one group. It hands the core's writes to the broker's log, the core's
// messages to the mirrors, and committed entries to the group's state machine. raft alone
// decides which entries are committed and which member leads.
//
// A Node has no goroutine, no clock and no I/O of its own. It is owned by one goroutine, the
// group's loop (package raftgroup). Any goroutine may call LastLandmark, and Get on the Ring,
// which caches the newest entries. Package cluster carries messages and controls elections with
// package elect; package snapshot transfers snapshots and implements Feeder.
//
// # The path of an entry
//
//	 owner's loop               Node                       the broker's log
//	──────────────   ───────────────────────────────   ──────────────────────
//	 Propose ──────▶ raft appends an entry
//	 Advance ──────▶ Ready: messages ─▶ Transport
//	                 MsgStorageAppend: entries ─▶ Ring
//	                                   entries, hard state ─────▶ Append
//	                   its responses wait in the write queue       │ fsync
//	 (a channel) ◀────────────────── Config.Notify ◀──────────────┘ done
//	 Completed ────▶ responses of every write up to this one:
//	                 those to this member go to raft, the others are sent
//	 Advance ──────▶ MsgStorageApply: entries from the Ring, or from the log
//	                 in bounded pieces ─▶ apply(term, index, payload)
//	                 if entries remain, the owner handles its ticks before it calls again
//	 ConfirmedIndex ────▶ the index that each ack quorum has reached
//
// # Durability
//
//   - A response that raft attaches to a write is delivered once that write and all
//     writes before it are durable. Such responses are the answers to appends and to vote
//     requests, and the leader's acknowledgement of its own replica. A response without a write
//     of its own waits for all writes that the Node has already passed to the log.
//   - A new term or vote needs its own write. A new commit index does not: it is stored
//     with the next write (section 3.8 of the Raft thesis lists the commit index as volatile).
//   - An entry is applied once it is committed, and durable on this member. The only member of a
//     group may apply an entry before its fsync, if the owner asks for that: see MarkEarly.
//   - ConfirmedIndex decides when a proposal is confirmed. Depending on the ack quorum, one of three
//     conditions must hold: the entry is on this member's disk; it is on enough disks, according to
//     the mirrors' reports in this term; or it is committed.
//   - A fence makes a member refuse the leaders of earlier terms. It is stored as a term: see Fence.
//
// # Messages to mirrors
//
// codec.go defines their encoding. Coalesce combines identical messages to several mirrors.
// The Transport may lose, duplicate and reorder messages. An owner that knows of a loss
// calls ReportUnreachable. Any other loss is revealed by the next heartbeat. Four parts of the Outbox
// save messages when publishes come one at a time:
//
//	commit_piggyback.go   a new commit index travels with the next entries
//	lazy_append.go        mirrors that the quorum does not need get several small entries at once
//	dedup_acks.go         an answer that repeats the previous answer is not sent
//	busy_heartbeats.go    a mirror that acknowledges entries gets no heartbeats
//
// Across a network, a mirror can commit an entry one round trip sooner: see shared_sync.go. A standby at another
// site gets its entries in larger pieces (distant.go), and applies them later (commit_limit.go).
//
// # A mirror that is behind
//
//	how far behind                         how the mirror catches up
//	up to 4 MiB                            it gets entries as fast as it can accept them
//	more, but the log has the entries      it gets them from a Feeder, at the owner's pace (feed.go)
//	the log no longer has the entries      it gets a snapshot, which the Nodes' owners transfer (install.go)
//
// RetainFrom says how much of the log to retain, so that snapshots are rare.
//
// # Recent entries
//
// The Ring caches the newest entries, so that mirrors, the state machine and readers need no disk
// reads. The groups of a broker share a Budget. Applied entries are evicted once nobody needs them
// (ForgetUnneeded), or after a few quiet seconds (ForgetRecent).
//
// # Elections
//
// raft runs the elections. Package elect decides when an election is due and which member should
// win. That package uses ForgetLeader, Campaign, RaiseTerm, Fence and DisableElectionTimeout
// (election_control.go). None of these can make raft elect a member that lacks a committed entry.
// If the process has been paused, the owner calls Paused before anything else. Before the owner
// answers a request, it uses ReadIndex to make sure that this member still leads.
//
// # Log records
//
// The payload of a normal entry is stored unchanged. A configuration change is marked by Entry.Kind,
// which the log stores as one opaque byte. The payload of such a change is raft's protobuf encoding.
// So this package defines no format for log records.
//
// # Failures
//
// Four failures stop the group on this broker, but not the process: a log error, an apply error, an
// entry that cannot be read back, and a message that contradicts raft's log (lost.go). The Node then
// does nothing more and returns errFailed. Damage that the owner has found before the start is no failure: see hidden.go.
package replicate
