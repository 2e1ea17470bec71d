// Package snapshot updates a mirror that is too far behind to catch up from the log. It implements
// raft's InstallSnapshot, and also sends the bodies of the messages that are still in queues.
//
// A checkpoint holds a group's state: its members and, for each message, a reference to the log
// entry with the body. A mirror therefore needs both the checkpoint and these earlier entries, which
// are called live entries. The raft part of a transfer is in replicate/install.go.
//
//	leader                                         mirror
//	1  Transfers.Tick: raft says that a mirror
//	   needs a checkpoint; a sender takes the
//	   group's state as it is now
//	2  offer: the state's position          ────▶  asks raft whether it needs that state
//	3                                       ◀────  answer: whether the state is needed, and up
//	                                               to which index the mirror has the bodies
//	4  state, in pieces                     ────▶  writes the pieces to a temporary file
//	5  entries: the live ones that the      ────▶  writes the entries to the log as they come
//	   mirror lacks, in pieces
//	6  end: size and checksum               ────▶  reads the state back and installs it:
//	                                               first in memory, then in the log
//	7                                       ◀────  result: empty, or an error text
//	8  raft continues after the checkpoint  ────▶  continues like any other mirror
//
// The log installs the checkpoint with one rename. If a transfer ends before that, even by a crash,
// the mirror's group is unchanged, because nothing refers to the received entries yet.
//
// Three things limit how much a transfer slows down clients. First, transfers have their own class
// of lanes (backbone.Transfer). Second, the mirror returns the lane's flow-control credit only once
// the entries are on its disk, so the leader sends no faster than that disk writes. Third, the
// leader's Throttle limits the rate. It also limits a Feeder, which reads old log entries for a mirror
// that is behind but needs no checkpoint, and the chunks of streams that package bodies sends to a mirror.
//
// Package cluster passes messages and lane events to this package. Package leaders calls it at each
// tick of a group's loop. This package calls the group's loop and its checkpointer (package raftgroup).
//
// # The rate follows the harm
//
// A catch-up shares disks, processors and the network with groups that any broker may lead. The sender
// can't see their confirms, so their leaders tell it:
//
//  1. A sender alternates between runs of 3 s and short rests, and announces its runs (schedule.go).
//  2. Outside runs, each leader learns the usual time of its group's confirms. The rests keep that time
//     up to date when the clients' load changes.
//  3. In a run, a leader complains to the senders if most confirms take much longer (harm.go).
//  4. A complaint lowers the sender's rate. Without complaints, the rate rises (throttle.go).
//
// The rate always stays above the sender's commit rate, so that a catch-up ends under any load. A lost
// message or a stopped clock changes only the rate.
package snapshot
