// Package chunks has the stored form of a stream's messages. A stream is a list of segments, and a
// segment is a list of chunks. A chunk holds the messages that one log entry gave to the stream.
//
// A chunk up to the end of its data is what RabbitMQ's stream protocol delivers, so it goes from a file to a
// socket unchanged. Integers are big-endian:
//
//	 0      1      2         4         8      16      24      32     36     40       44       48
//	+------+------+---------+---------+------+-------+-------+------+------+--------+--------+------+--------+--------+
//	| 0x50 | 0    | entries | records | time | check | first | CRC  | data | filter | values | data | filter | values |
//	|      |      |         |         |      |       |       |      | size | size   | size   |      |        |        |
//	+------+------+---------+---------+------+-------+-------+------+------+--------+--------+------+--------+--------+
//
// The time is in milliseconds of the Unix epoch, and "first" is the offset of the first message. The
// CRC-32 covers the data and nothing else, as clients expect. The field "check" stands where RabbitMQ has
// an epoch, which clients ignore: it holds the CRC-32 of the header's other bytes, and that of all after the data.
//
// The data are entries. An entry is one AMQP 1.0 message, or a batch that a client may have compressed.
// Each message of a batch has an offset, and counts in "records":
//
//	message   size(4), below 2^31 | bytes
//	batch     0x80 + compression << 4 (1) | records(2) | size without compression(4) | size(4) | bytes
//
// A chunk with records but no entries is *lost*: it keeps the offsets of a gap in a backup, and in the stream
// that is restored from it. If its second byte is 1, it belongs to a *jump*: no message ever had its offsets. No client
// gets such chunks.
//
// The filter is a Bloom filter of the entries' filter values, and is absent if no entry has one. Bit 0
// says that some entry has none. A value sets two of the other bits: see filter.go.
//
// The values are those that publishers have given beside their entries. Each holds from its entry up to the next
// value, and an empty one means none:
//
//	value     the entry's index(2) | size(varint) | bytes
package chunks
