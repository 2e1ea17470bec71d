// Package backup is the format of a backup: a cluster's topology and the messages of its durable
// queues, as one stream. It writes and reads it, and knows no broker: the command line checks a
// file with it, too. Package backups of the broker fills it, and restores it.
//
// A stream is written and read in one go, in constant memory but for the topology. Whatever cuts
// or changes it is found, and named with its place: it has checksums, each over all before it, and
// an end mark.
//
// # Format
//
//	backup  = "MQBACKUP" | version(1)=1 | section…
//	section = kind(1) | size(4) | sum(4) | payload | sum(4)
//
//	kind 1 head      what the backup is of: Head as JSON, with at least the fields that it has now
//	     2 topology  a piece of the topology: all of them are a checkpoint of package topology
//	     3 messages  some messages of one group, in the order in which its queues have them
//	     4 end       messages(v) | bytes(v): how many there were, and the size of their contents
//	     5 broken    text: why there is no more; in place of the end
//	   128 BCC       size(v) | entry.Keys, for each message of the next section, if any has keys
//
//	message = copies(v) | copy… | size(v) | content
//	copy    = queue(8) | flags(1) | deliveries(v) | milliseconds left(v), if it expires
//	flags:    1 somebody may have been given it; 2 it waits for its dead letter; 4 it expires
//
// (n) is a little-endian integer of n bytes, (v) an unsigned varint. A sum is the CRC-32C of all
// that lies before it, sums left out. There is one head, then the topology, then messages. The
// topology has the queues by which messages name them. A message of a queue that it lacks was
// deleted while the backup was made. Content is an encoded entry.Content without BCC keys.
//
// Later versions read this one. A kind, a flag or a field of the head that is added needs a new
// version only if a reader must not pass over it: kinds from 128 on may be skipped.
package backup
