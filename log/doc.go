// Package log is the broker's write-ahead log. All groups share it, so that one fsync commits the
// pending appends of all groups. The package owns the data directory: the segments (in the format of
// tidwall/wal), their side indexes, the checkpoints, the incarnation (the directory's id) and the lock.
//
// The package raftgroup appends and reads entries on behalf of the package replicate, and writes
// checkpoints. The package "bodies" reads message bodies. The package "snapshot" copies live entries
// from one broker's log to another's (refill.go).
//
// # Terms
//
//	entry        a raft entry, identified by (group, index) and not by its place in a segment
//	floor        the position of a group's checkpoint. Entries up to it are not replayed, and
//	             the log keeps them only while they are live
//	live         an entry is live if it is above the floor, or if the state machine still needs
//	             its body and so has not released it
//	sequence     the number of a record, counted over all groups and segments
//	sealed       a segment is sealed once it is full and is no longer written
//	group commit writing all pending appends, with one fsync
//
// # Life of an entry
//
//  1. Log.Append queues the entry. The writer writes all pending appends as one batch, and syncs.
//     Then it calls the callback Append.Done. An early append is done before the fsync (early.go). If other
//     groups' appends usually follow at once, the writer first waits for them (burst.go).
//  2. Log.Release marks the entry's body as no longer needed.
//  3. Log.Checkpoint raises the floor past the entry. If the entry is released, it is now dead.
//  4. Compaction copies the live entries of the oldest segment to the end of the log. It then drops
//     the segment, and with it the dead entries.
//
// # Files
//
//	DIR/lock                                      flock, held while open
//	DIR/incarnation                               16 hexadecimal digits
//	DIR/synced                                    the synced end: how far the log must reach
//	DIR/condemned                                 text; if it exists, the log has lost entries (condemn.go)
//	DIR/holes                                     JSON; if it exists, entries may be missing (holes.go)
//	DIR/damaged/                                  copies of damaged bytes, for the operator
//	DIR/wal/%020d                                 segments, named by the sequence of their first record
//	DIR/wal/spare-N                               files of dropped segments, reused for new segments
//	DIR/wal/spare-start*, spare-release*          room reserved for a full disk (reserve.go)
//	DIR/wal/spare-witness                         see WitnessPath
//	DIR/index/%020d                               side index of the sealed segment of that name
//	DIR/index/newest                              running index: the synced records of the newest segment
//	DIR/index/parity-%020d                        parity of the segment of that name (parity.go)
//	DIR/checkpoints/GROUP-INDEX-TERM.checkpoint   a group's state at a position
//
// # Record
//
// A segment has tidwall/wal's binary format: each record is preceded by its length as a uvarint, and
// there are no gaps. A record has this layout, with little-endian integers:
//
//	 0        4      5       9      17      25
//	+--------+------+-------+-------+-------+------------+
//	| crc32c | kinds| group | term  | index | payload …  |
//	| 4      | 1    | 4     | 8     | 8     | the rest   |
//	+--------+------+-------+-------+-------+------------+
//
// The byte after the CRC has the record's kind in its low four bits. The high four bits are raft's
// entry type, or 0 in old records that were written before the log stored the type. The kinds are:
//
//	kind 1 entry       a raft entry; discards the group's older entries with this or a higher index
//	kind 2 rewritten   an entry that compaction copied; only the entry's place changes.
//	                   Below the floor it may have a smaller payload (shrink.go).
//	                   `mirrormq log inspect` prints it as "moved"
//	kind 3 hard state  raft's term, commit index and vote. The field "index" holds the commit
//	                   index, and the payload is the vote (8 bytes). Only the newest one is valid
//	kind 4 synced      all earlier records were synced before this record was written
//	kind 5 front       the field "index" holds the sequence at which the log begins; the
//	                   segments before that sequence are dropped. With the index 0 it drops nothing, and
//	                   is a check record: the high half of "term" counts the bytes before it that it
//	                   covers, and the low half is their second checksum (correct.go)
//	kind 6 refill      an entry from another broker, for a future checkpoint; the entry belongs
//	                   to the group once the floor has reached its index
//	kind 7 void        fills the place of lost records; its other fields and its payload are zeros
//
// The CRC covers everything after itself. It is seeded with a hash of the record's place (the
// segment's name and the offset), which is not stored. So a record is valid only where it was
// written: even if a message body contains a log file, those bytes can't be mistaken for records.
//
// The place of each entry is kept in memory only, at 16 bytes per entry. Open rebuilds this index.
//
// # Side index
//
// Each sealed segment has a side index of about 3 bytes per record, so that Open does not need to
// read the segments. The numbers after the field names are sizes in bytes:
//
//	"MQIDX" 0 0 1 | first sequence 8 | records 8 | segment bytes 8 | records … | crc32c 4
//
//	record: tag 1 | group | index | term | payload length (for a hard state: the vote)
//	tag:    kind + 0x08 same group + 0x10 next index + 0x20 same term
//
// The fields after the tag are uvarints. The tag's flags say which fields are omitted: the group or
// the term if it is the same as in the previous record, and the index if it is the previous index
// plus one.
//
// A side index that is missing or damaged, or does not match its segment's size, is rebuilt from
// the segment.
//
// The running index (running_index.go) has the same records, in pieces:
//
//	piece: bytes of the records, as a uvarint | records … | crc32c 4
//
// A piece's CRC covers the records of all pieces so far. It is seeded with a hash of the segment's name and the
// incarnation. The index ends before the first invalid piece.
//
// # Checkpoint
//
//	"MQCKP" 0 0 1 | group 4 | term 8 | index 8 | state … |
//	replaced from 8 | replaced before 8 | … | state bytes 8 | crc32c 4
//
// The CRC covers everything before it. A checkpoint that does not continue the group's log replaces
// that log, and the pair of fields "replaced from" and "replaced before" says which records are
// affected. A record no longer belongs to the group if its sequence is below "replaced before" and its
// index is at least "replaced from", unless it is a refill record. The two numbers are stored in the
// file so that one rename applies both the checkpoint and the replacement. As long as replaced records
// may be on disk, later checkpoints repeat the pair, and may add other pairs. A pair that ends with 0
// replaces nothing. Since release 0.8.0 the last pair is of that kind, and begins with 2^32 plus the second checksum
// of all bytes but that pair and the CRC. refill.go explains how the log gets the bodies that a replacing
// checkpoint refers to.
//
// To forget a group, the log writes a checkpoint at index 0 without a state. That checkpoint replaces
// everything from index 0 on, including refill records and the commit index of hard states. All later
// checkpoints of the group repeat this replacement (forget.go).
//
// # Synced end
//
// The file "synced" has two slots, at the offsets 0 and 4096. The higher valid one counts:
//
//	"MQEND" 0 0 1 | incarnation 8 | sequence 8 | crc32c 4
//
// All records before that sequence were synced. synced_end.go says who writes the slots, and when.
//
// # Torn tails and damage
//
// A segment is synced before the next one begins. After each fsync, a record of the kind "synced" is
// written before anything else, unless early appends were written during that fsync. They can put that
// record off for about 4 MiB. So the meaning of an invalid record depends on where it is:
//
//   - In the newest segment, at or beyond the synced end and with no "synced" record after it, the
//     record is a torn tail (an unfinished write). Open cuts it off, together with any valid records
//     after it. Preallocated bytes look like a torn tail too (preallocate.go).
//   - Anywhere else, an invalid record means damage, because the record was once durable.
//
// For damage, Open returns a *DamagedError with the file and offset. It also returns one if
//   - the log ends before its synced end, or the file with the synced end is unreadable
//   - a segment is missing at the front, in the middle, or at the end (only sealed segments have a
//     side index, so if the last segment found has one, a later segment is missing)
//   - an entry is missing between a group's floor and its last entry
//   - a group's log ends before its commit index
//   - the incarnation is missing, or differs from the one in the file with the synced end
//   - a checkpoint that forgets a group is damaged.
//
// Open does not read the payloads of sealed segments. Damage to those payloads is found by Read,
// by compaction or by Verify.
//
// An owner that sets Options.OnDamage gets more. Open then restores damaged sectors (parity.go), and corrects a
// flipped bit that no parity covers (correct.go). It restores the records that the running index lists, and seals the
// segment if some of their entries stay damaged. A log that has no other copy also goes on without unlisted records
// (holes.go). An open log lets its owner replace, correct or set aside a damaged entry (damage.go).
//
// Open reads from the page cache, which after a failed fsync may hold data that the disk lacks. So
// unless the log was closed cleanly, Open copies the newest segment to a new file. It syncs and
// renames that file before anything relies on the data (tail.go).
//
// # Compaction
//
// Compaction keeps disk usage below twice the live bytes plus a constant, even if one old message
// stays live for a long time. After a large backlog ends, it takes a while to get there, and only heavy
// appends are slowed down meanwhile. Compaction works on the oldest segment:
//
//  1. The writer appends the live entries as rewritten records, in small pieces, and syncs them.
//  2. The writer appends each group's hard state again if its newest record is in that segment. It
//     then appends a record of the kind "front", and syncs these records.
//  3. The compactor removes the file, or keeps it as a spare, and syncs the directory.
//
// After a crash between any two steps the log opens with the same entries. A log at rest has a tighter
// bound (rest.go). A log that is short of spares drops a nearly dead segment early (spares.go).
//
// # The role of tidwall/wal
//
// The library defines the format of DIR/wal, and its public API reads every record of a closed log.
// Open uses the library to check the recovered segments, and refuses a log that the library would
// continue at another sequence. The library reads only the operating system's files, so a log on a
// disk in memory (Options.Files) opens without this check.
//
// This package writes and reads the records itself (batch.go, commit.go, read.go). The library's
// writer can't preallocate, copies each record twice and keeps the newest segment in memory. Its
// reader loads whole segments and is not safe for concurrent use.
package log
