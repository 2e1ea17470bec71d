// Package bridge passes the messages of one vhost between the old broker and this cluster. It bridges
// each queue of this cluster that is neither temporary nor a stream to the old broker's queue of the
// same name. A durable auto-delete queue is read with basic.get, because the end of a consumer would delete it.
//
// # When does a message pass?
//
// One goroutine sweeps over the queues (session.go). It counts each queue's messages and consumers on
// both sides with passive declares, and a pure function chooses the direction (rule.go). A queue that
// has a direction gets a worker, which runs a links.Pump (worker.go). A queue never has two workers.
//
// # Which connections does it use?
//
// Hosted services limit connections and channels. So all workers share one connection to consume at the
// old broker, and a second one to publish there. The second is opened on first use. It is separate
// because an alarm blocks a connection that publishes, and only consuming ends the alarm. At most
// maxPumps workers run at once, and the others take turns with them.
//
// # What can arrive twice?
//
// A worker acks a message only after the other side has confirmed it. A lost ack makes the source
// deliver the message again, with the redelivered flag. The flag passes with the message (message.go),
// and Counts.Twice bounds the extra copies (queue.go).
package bridge
