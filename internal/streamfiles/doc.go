// Package streamfiles owns the files of a group's streams on one broker. A stream is a list of segments, and a
// segment is a file of chunks. A chunk holds consecutive messages: package chunks has its format. A run is a series
// of consecutive chunks.
//
// An offset counts the messages of a stream. Within a segment, a slot counts chunks, and a position counts bytes. A
// chunk's place is its segment, slot and position. An edge is a boundary of a chunk: a place with its offset. "The
// lists" are the segments of each stream, with their sizes, as the group's replicated state or a checkpoint has
// them.
//
//	DATA/streams/GROUP/QUEUE/FIRST.segment   chunks, one after the other
//	DATA/streams/GROUP/QUEUE/FIRST.index     a record for each chunk
//	DATA/streams/GROUP/QUEUE/FIRST.gap       exists while the segment has a gap; has the sectors of other replicas
//	DATA/streams/GROUP/QUEUE/FIRST.parity    restores damaged sectors of the segment (parity.go)
//	DATA/streams/GROUP/in-use-GROUP-RANDOM   an empty directory that marks the volume (mark.go)
//	DATA/streams-in-use/in-use-GROUP-RANDOM  the same name again; it says that the mark must exist
//	DATA/streams/GROUP/catch-up              the checkpoint of the last catch-up, as lines of text
//
//	record = offset after the chunk(8) | time(8) | position(4) | CRC-32 of these(4), all big-endian
//	gap = a place of baddisk.PackedStripeBytes for each stripe of the parity; most are empty
//	catch-up = the checkpoint's log index, then a line "QUEUE FIRST" with each stream's oldest segment
//
// QUEUE is the queue's id in hexadecimal, and FIRST is the segment's first offset.
//
// A Copy holds the lists of segments, and orders the writes and repairs. Two parts work without that state:
// directory names and inspects the files, and segmentReader reads and verifies them.
//
// # Why the files are right
//
// The group's replicated state decides the bytes and the place of each chunk. So all replicas are equal, and writing
// a chunk twice does no harm. The lists say what the files must hold, and the files are only checked against them.
//
// The write-ahead log keeps every entry after the group's checkpoint, and the group calls Copy.Sync before it
// writes a checkpoint. So the files are durable up to the checkpoint. After a crash, Open cuts them back to that
// point, and the replay of the log writes the rest again. Sync notices each write that the disk has lost (unsynced.go).
// Chunks for which the disk has no room wait in memory or in the log, and Sync fails meanwhile (no_room.go).
//
// Each read verifies its chunks. One procedure, in repair.go, fetches what is wrong or missing from another replica,
// or restores it from the parity. It repairs a damaged or lost file, and fills a new mirror. It also checks each segment
// once a week.
//
// # Catching up
//
// A mirror that gets the leader's checkpoint first removes the segments that the checkpoint no longer has. Then
// it fetches the new ones. If it restarts before it has installed the checkpoint, the file "catch-up" tells Open
// to cut nothing back. The fetched chunks are committed, so they are right for the next catch-up, and also for
// a replay of the log.
//
// # Gaps
//
// A gap is a series of chunks that no replica can supply. The other chunks keep their places, and the gap's bytes
// stay as they are, so a read there fails like any read of damage. In the index, each chunk of a gap has the same
// record: the offset after the gap, and the position at which the gap begins. The file FIRST.gap makes Open start a
// repair, which then probes the other replicas until one has the chunks.
//
// A catch-up accepts a gap only if every other replica has answered that it lacks those chunks. So a gap never stands
// in for a chunk that the group still has. The rule has no exception for a broker that is down, which may have the
// only good copy of those chunks. If the catch-up succeeded without that broker's answer, the group could then drop
// that broker's replica, for example when the number of replicas is lowered. The chunks would then be lost.
//
// Readers pass a gap by the same rule. They still get the messages that any replica has sound (remains.go).
//
// Memory and the time of Open grow with the number of segments, not with the number of messages. A file stays
// open only between a write and its fsync, and Config.OpenFiles bounds those.
package streamfiles
