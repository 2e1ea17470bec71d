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
// of links (backbone.Transfer). Second, the mirror returns the link's flow-control credit only once
// the entries are on its disk, so the leader sends no faster than that disk writes. Third, the
// leader's throttle ties the transfer rate to the clients' commit rate. The same throttle limits a
// Feeder, which reads old log entries for a mirror that is behind but needs no checkpoint.
//
// Package cluster passes messages and link events to this package, and also calls this package at each
// tick of a group's loop. This package calls the group's loop and its checkpointer (package raftgroup).
package snapshot
