// Package backupfile writes and reads the backup format: one file with a cluster's topology and the messages of its
// durable queues. It does not depend on the broker, so the command line can use it to check a file. Making and
// restoring backups is the job of the broker's package "backups".
//
// A backup is written and read in one pass, in constant memory except for the topology. Cumulative checksums and an
// end mark detect truncation and corruption, and errors give the offset.
//
// # Format
//
// (n) is a little-endian integer of n bytes, and (v) is an unsigned varint. A sum is the CRC-32C of all preceding
// bytes except earlier sums.
//
//	backup  = "MQBACKUP" | version(1) | section…
//	section = kind(1) | size(4) | sum(4) | payload | sum(4)
//
//	kind 1 head      Head as JSON; later versions may add fields
//	     2 topology  one piece of a checkpoint of package topology
//	     3 messages  some messages of one group, in queue order
//	     4 end       messages(v) | bytes(v): the message count and the total content size
//	     5 broken    text: why the backup failed; written instead of the end section
//	     6 stream    a chunks.Part: some chunks of a stream, or its stored offsets and producers.
//	                 These sections precede all messages, and don't count in the end section.
//	                 A gap is a part for messages that no running replica had.
//	   128 BCC       size(v) | entry.Keys, for each message of the next section;
//	                 written only if one of these messages has BCC keys
//	   129 MQTT      { vhost size(v) | vhost | 0(1) and a mqttstate.Change, or 1(1) and a mqttstate.Retained }…;
//	                 MQTT's persistent sessions and retained messages, between the topology and the messages
//	   130 AMQP 1.0  like BCC, for what only AMQP 1.0 messages have (entry.Content.Sections)
//
//	message = copies(v) | copy… | size(v) | content
//	copy    = queue(8) | flags(1) | deliveries(v) | milliseconds left(v), if it expires |
//	          due time in Unix milliseconds(v), if it is delayed | returns(v), if they are counted
//	flags:    1 the message may have been delivered; 2 it waits to be dead-lettered; 4 it expires;
//	          8 it is delayed; 16 the delay is the pause before a retry; 32 its returns are counted
//
//	stream  = queue(8) | the fields of package queue's op RestoreStream that follow its expected offset
//
// The version is 1 by default. Delays and counted returns need version 2. A stream in the topology needs version 3.
//
// There is one head, then the topology, then messages. A message has one "copy" for each queue that holds it, and
// refers to the queues by their ids in the topology. If the topology lacks an id, that queue was deleted during the
// backup. The content is an encoded entry.Content without the parts that the BCC and AMQP 1.0 sections hold.
//
// A message without copies carries deduplication keys if its content has the exchange "keys". The
// content's routing key is then an encoded queue.SeenKeys. Older releases skip such a message.
// With the exchange "damaged", it stands for a message that could not be read, and the routing key
// lists that message's queues, as queue(8)….
//
// Later releases can read these format versions. A new kind, flag or head field needs a new format
// version only if readers must not ignore it. Readers may skip sections whose kind is 128 or higher.
package backupfile
