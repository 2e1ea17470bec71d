// Package streams reads a stream for a consumer: what it gets, where it is, and how fast it may read. It knows no
// connection: package messaging runs the consumer's goroutine, the pump, and writes its deliveries.
//
// A stream is stored as chunks. A chunk holds entries, and an entry is one message or several, which may be
// compressed. A run is the chunks that one read returns. A batch is the deliveries that the pump takes from a run at
// once. A filter value is a label that a publisher gives a message, so that consumers can select by it. A mark is a
// delivery without a message, which tells a consumer its position.
//
//	source.go     finds offsets and messages in one stream
//	scanner.go    selects the consumer's messages, one batch at a time
//	cursor.go     a batch, and the memory that it keeps
//	bookmark.go   the stored offset of a named reader
//	marks.go      deliveries that tell a consumer its position
//	replay.go     the rate that readers of old messages share
package streams
