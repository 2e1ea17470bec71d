// Package backbone carries bytes between brokers. It offers datagrams, which may be lost, and
// lanes, which are ordered, numbered and flow-controlled. It knows nothing of raft, groups or
// queues. Package cluster owns the Backbone and implements [Handler].
//
// The transport is NATS: either a server embedded in each broker, with routes that form a full
// mesh, or an external NATS cluster. NATS delivers at most once and silently drops messages when a
// buffer is full, so this package implements the guarantees of a lane. The receiver reports any gap
// in the numbers, and the sender tells its owner that messages may be lost (Handler.LaneBroken).
// Nothing is retransmitted, because only the owner knows how to recover: raft probes again; a
// gateway resends its submissions, and the state machine drops the duplicates.
//
// An external cluster is reached with nats.go, through one server at a time (uplink.go). The embedded server is reached with our own client
// ([local]) over an in-process pipe. For each class of traffic, a writer goroutine writes to the pipe
// and a reader goroutine calls the handler, with no other goroutine in between. nats_internals.go
// lists where this package relies on more than the server's public API, and why.
//
// A simulation passes in a [Bus] that stands in for the embedded servers. All code above the [carrier]
// is the same for the three.
//
// # Cost of a message
//
// From a group's loop on one broker to the group's loop on another, a message passes through seven
// goroutines: the class's writer, the server's reader, the route's writer, the other server's reader,
// that server's writer to our client, our reader, and the loop. In a trace, each step takes 2 to 3 µs,
// and the route's two system calls take as much again. When messages are sent one at a time, the cost
// therefore depends on the number of messages, and on whether each goroutine runs on the same thread
// as the goroutine before it (see docs/contributing/performance.md).
//
// # Classes
//
// Each [Class] has its own NATS account and client connection. With the embedded server, it also has
// its own TCP connection for each pair of brokers. So heartbeats (beats) never queue behind bulk
// traffic. One class's connection may be closed while the others are open. A peer therefore counts
// as up only while the lanes of all classes can be opened: see membership.checkLinks.
// Backbone.watchRoutes repairs connections that would stay closed forever; its comment explains how
// that can happen. When all routes between two brokers are lost, one of them redials at once (redial.go).
//
// # Encryption
//
// Routes are mutual TLS, with the operator's certificates or with a key that is derived from the cluster's
// secret (secret_key.go). They are plain text only on loopback without a secret, and while a cluster may have
// members of release 0.7.0 (transition.go). A broker announces its switch to encryption with "switch" frames.
//
// # Names
//
// Peers may be given by host name. Names are resolved at each connection attempt, so a broker that
// comes back with a new IP address is found. A name may not resolve at first, or may resolve to the
// wrong broker for a while: see Backbone.watchDials.
//
// # Joining and leaving
//
// Each broker has a number, also called its slot. The founders, which created the cluster, are
// numbered in the order of their names. A broker that joins later gets a higher slot, up to 63,
// and keeps it. No broker is ever renumbered, so existing lanes are not disturbed. Package cluster
// reports joins and removals (AddPeer, RemovePeer); a [roster] is a snapshot of the members.
//
// A broker that joins or starts dials all the brokers that it knows. A running NATS server does not
// dial new brokers; the new brokers dial the server. The server stops dialing brokers that have left,
// and follows changes of address.
//
// After a joined broker is removed, its slot may be reused while that broker still runs, unaware of
// the removal. To tell the two brokers apart, each hello from or to a joined broker carries a hash of
// the names of both ends. A hello is the periodic frame that shows that a broker is alive.
//
// A broker without a slot can't subscribe or send. It can use [Ask] to send one request to a
// member and get the answer. Ask opens its own route, as a NATS server would, so the caller must
// have the secret or a certificate. Unlike the other subjects (see below), the subject of such a
// request has no hash of the founders' names, because the caller does not know the founders yet:
//
//	mirrormq.CLUSTER.ask                the request, in the NATS account of the class "beats"
//	mirrormq.CLUSTER.ask.RANDOM         the answer: kind 1 | …
//
// [Backbone.AskConnected] sends such a request to all brokers that have dialed this one. External NATS gives
// each request to one random broker. So there a request can also name its recipient:
//
//	mirrormq.CLUSTER.ask-for.NAME       the request for all brokers whose name has the hash NAME
//
// # Subjects
//
// A subject ends with one token per broker: 1 for a recipient, otherwise 0. If all recipients are
// founders, there is one token per founder:
//
//	mirrormq.CLUSTER.HASH.CLASS.0.1.1      to the second and the third broker
//
// The third broker subscribes to mirrormq.CLUSTER.HASH.CLASS.*.*.1. So one publish reaches any set
// of recipients. HASH is the hash of the founders' names. Clusters with different founders do not
// hear each other, so they can't confuse their brokers. On external NATS, the secret (gate.go) and the
// marks (mark.go) keep apart clusters with the same founders. There, CLUSTER has a second token, of-ID, in the
// subjects between brokers that have the same cluster id. Hellos never have it.
//
// Brokers that joined later have separate subjects. Such a subject has one token for each slot, from
// the first slot after the founders up to the slot of the last recipient:
//
//	mirrormq.CLUSTER.HASH.CLASS-joined.0.1.end      to the fifth broker, with three founders
//
// The fifth broker subscribes only to mirrormq.CLUSTER.HASH.CLASS-joined.*.1.>. A subject thus
// depends only on its recipients, and no broker has to resubscribe when others join. A message for
// both founders and joined brokers is published twice, once per kind of subject.
//
// # Frames
//
// Each NATS message is one frame. Integers are little endian. Below, the number after a field is its
// size in bytes.
//
//	any       kind 1 | sender 1 | epoch 8 | …
//	hello     … | incarnation 8 | heard 8 | flags 1 | hash of names 8
//	leave     …
//	alert     …
//	switch    …
//	left      … | your epoch 8
//	datagram  … | payload
//	data      … | total 4 | offset 4 | n 1 | n × (recipient 1 | generation 4 | number 8) | payload
//	open      … | your epoch 8 | generation 4
//	probe     … | your epoch 8 | generation 4 | number 8
//	ack       … | your epoch 8 | generation 4 | received 8 | consumed 8
//	gap       … | your epoch 8 | generation 4
//	beat      … | size of the hello 1 | hello without its head | datagram's payload
//	detour    … | recipient 1 | relay 1 | frame
//	padding   … | random bytes
//	knock     … | hash of names 8 | gets no hellos 1
//
// The field "sender" is a broker's number, and "epoch" is a random number that the sender chose at
// startup. The field "heard" is the epoch that the sender has heard from the recipient, or 0. The
// flag 1 says that the sender hears the recipient without a detour, and the flag 2 that it offers to be
// quiet. Hellos between founders omit the hash, and also omit the flags if none is set.
//
// A peer is up when its hello echoes the local broker's epoch, which proves that both directions work.
// However, a peer counts as down while one of its lanes stays closed.
//
// # Quiet pairs
//
// In a large cluster, most pairs of brokers exchange hellos only every two seconds. At the first sign
// of a failure, an alert makes all pairs return to ten hellos a second (quiet.go).
//
// # Detours
//
// NATS servers in a full mesh do not forward for each other. If the route between two brokers is
// cut, a third broker that reaches both acts as a relay. Within half a second, each of the two brokers
// starts to wrap its frames for the other broker in detour frames (detour.go).
//
// # Large packets
//
// Some hellos follow a frame of padding. So a route that loses large packets, as with a wrong MTU, counts as
// cut. Knocks let both ends log that cause (padding.go). Older releases ignore both kinds of frame.
//
// # Generations of a lane
//
// A lane is one direction of a class between two brokers. Its frames are numbered within a
// generation:
//
//  1. The sender opens a generation with an "open" frame, which it repeats until the frame is acked.
//     The sender numbers the generation's frames from 1.
//  2. The receiver acks two counts. The count of bytes that have arrived paces the sender's writes.
//     The count of bytes that the receiver's owner has consumed limits how much the sender accepts.
//  3. A receiver that misses a number answers with a "gap" frame, and ignores the rest of the
//     generation. A sender whose frames are not acked sends probes, which also reveal the loss of
//     the last frame.
//  4. A gap, a lost peer, a lost connection or an unanswered probe ends the generation. The sender's
//     owner is told once, and the next generation begins.
package backbone
