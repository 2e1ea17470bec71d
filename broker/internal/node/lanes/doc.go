// Package lanes sends this broker's messages to the other brokers.
//
// A lane is an ordered stream of messages to one broker, with flow control: see package backbone. The
// gateway lane carries groupmsg.Message and the messages of package peermsg. Senders must not block, so [Lanes]
// queues their messages while that lane is full (sender.go). If a leader's message is lost, the receiving
// gateway is asked to resume its session (refusals.go).
package lanes
