// Package groupmsg defines the messages between two brokers that concern one group. Package gateway exchanges them.
// Package peermsg has the messages that concern no group.
//
// A Message is an envelope, and its Body is one of this package's types:
//
//	session.go        a session's start, its consumers' deliveries and credit
//	submit.go         submissions and their results
//	calls.go          a gateway's requests to the leader; more are in counts.go and stream.go
//	reply.go          the Reply to such a request
//	replica.go        requests to any broker with a replica, which answers with pieces (piece.go)
//
// Within a broker, a Message is passed as it is. So its sender must not change the Body afterwards.
//
// # The bytes
//
// All kinds share one layout, the frame, in which an unused field costs one byte:
//
//	version | kind | group | term | call | session | seq | quorum | channel | queue | consumer: 8 numbers | n | m | code |
//	text | data | ranges | numbers | settlements | results | deliveries | bodies
//
// The version and the kind are one byte each. All numbers are uvarints. The text, the data and each list begin with
// their lengths. Each type has a method "frame", which says where its fields go, and frame.body reads them back.
// testdata/messages.txt records the encoding of each message.
package groupmsg
