// Package outbox holds the output of one connection in order, and makes the connection wait while it has too much in
// memory. It knows neither protocols nor queues.
//
// Any goroutine adds output to the Outbox, and one writer takes it in batches. There are three kinds of output:
//
//	control bytes   replies and returned messages, which the protocol has encoded already
//	deliveries      references to messages, which the writer encodes
//	confirms        ranges of tags, which are merged until the writer takes them
//
// # The lock
//
// Some state must change in one step with the output. For example, a consumer is removed and its end is queued in one step,
// so that no delivery follows the end. The outbox's lock is therefore exported, and guards such state of its users too.
// A whole batch of deliveries or confirms then costs one lock.
//
// The methods whose names begin with Send take the lock. Those that begin with Put require it.
//
// # Bounds
//
// A client that doesn't read must not fill the broker's memory. Its consumers' credit bounds the deliveries. All other output
// is caused by the client's requests, so the connection's reader pauses beyond MaxControlBytes (reader.go).
//
// The type Windows bounds the other direction: the submissions that wait for their groups.
package outbox
