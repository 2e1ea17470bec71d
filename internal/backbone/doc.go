// Package backbone carries bytes between brokers, by datagrams, which may get lost, and by
// links, which are ordered, numbered and flow-controlled. It knows nothing of raft, groups
// or queues. Package cluster owns it and implements [Handler].
//
// Underneath is NATS: a server embedded in each broker, all connected by routes to a full
// mesh, or an external NATS cluster. NATS delivers at most once, and drops messages silently
// if a buffer is full. The guarantees of a link are therefore made here. If the receiver
// misses a number it says so, and the sender's owner hears that messages may be lost
// (Handler.LinkBroken). Nothing is sent twice: only the owner knows what a loss means. raft
// probes again; a gateway sends its submissions again, and the state machine drops those
// that it has seen.
//
// nats.go is used for an external cluster. For the embedded server there is a client of our
// own ([local]), over the server's in-process pipe: the class's writer writes what is sent,
// its reader calls the handler, and there is no goroutine in between.
//
// # Cost of a message
//
// From one group's loop to another broker's, a message passes seven goroutines: the class's
// writer, the server's reader, the route's writer, the other server's reader, the client's
// writer, our reader, the loop. Each step takes 2 to 3 µs in a trace, and the route's two
// system calls take as much again. Where messages come one at a time, two things therefore
// count: how many there are, and whether the next goroutine runs on the thread that the last
// one has left (package processors).
//
// # Classes
//
// Each [Class] has an account, a client connection and, with the embedded server, a TCP
// connection of its own for each pair of brokers. So beats never queue behind bulk traffic.
// One of them may be closed while the others are open. A peer therefore counts as up only
// while the links of all classes open: membership.checkLinks. Why one can stay closed for
// good, and what is done about it, is at Backbone.watchRoutes.
//
// # Names
//
// Peers may be given by names, which are looked up at each attempt to connect: a broker that
// comes back with another address is found. Names may be unknown at first, and lead to the wrong
// broker for a while: Backbone.forgotten has what follows from that.
//
// # Who joins, and who leaves
//
// A broker's number is its place. The founders, with which the cluster was made, have theirs by the
// sorted list of their names; who joins later gets one of those behind, up to 63, and keeps it. So
// nobody is renumbered, and links between others go on. Package cluster knows who has joined or left
// and says so (AddPeer, RemovePeer); a [roster] is who is there at one time.
//
// Who joins, or starts, dials all others that it knows. A NATS server that runs is not told of new
// ones: they come to it. It stops dialing those who left, and follows those whose address changes.
//
// The place of one that joined and left may be given to another, while the first still runs and
// knows nothing of it. Hellos from and to brokers that joined therefore have both ends' names, as a
// hash.
//
// A broker that has no place yet can't subscribe or send. [Ask] has one request taken to a broker, and
// its answer back: by a route of its own, as a NATS server would make it, so whoever asks proves that it
// knows the secret or has a certificate. The subject has no hash, since the founders are what it asks for:
//
//	mirrormq.CLUSTER.ask                in the account of the class beats
//	mirrormq.CLUSTER.ask.RANDOM         the answer: kind 1 | …
//
// # Subjects
//
// A subject ends with one token for each broker: 1 if it gets the message, otherwise 0. As long as
// all that get it are founders there are as many tokens as founders:
//
//	mirrormq.CLUSTER.HASH.CLASS.0.1.1      to the second and the third
//
// The third broker subscribes to mirrormq.CLUSTER.HASH.CLASS.*.*.1. So one publish reaches any set
// of recipients. HASH is that of the founders' names: brokers of clusters that were made with
// others do not hear one another, and so can't mistake one broker for another.
//
// Brokers that joined later are reached by subjects of their own, with tokens from the first of their
// places to the last that gets the message:
//
//	mirrormq.CLUSTER.HASH.CLASS-joined.0.1.end      to the fifth, of three founders and others
//
// The fifth subscribes to mirrormq.CLUSTER.HASH.CLASS-joined.*.1.> alone. So a subject depends on
// nothing but its recipients, and nobody subscribes anew when others join. What goes to founders and
// others is published once for each kind. Founders of release 0.1 need not know the second.
//
// # Frames
//
// Each NATS message is one frame. Integers are little endian.
//
//	any       kind 1 | sender 1 | epoch 8 | …
//	hello     … | incarnation 8 | heard 8 | 1, if the recipient is heard without a detour, 0 if it is not | hash of names 8
//	leave     …
//	left      … | your epoch 8
//	datagram  … | payload
//	data      … | total 4 | offset 4 | n 1 | n × (recipient 1 | generation 4 | number 8) | payload
//	open      … | your epoch 8 | generation 4
//	probe     … | your epoch 8 | generation 4 | number 8
//	ack       … | your epoch 8 | generation 4 | received 8 | consumed 8
//	gap       … | your epoch 8 | generation 4
//	beat      … | size of the hello 1 | hello without its head | datagram's payload
//	detour    … | recipient 1 | who passes it on 1 | frame
//
// sender is a broker's number, and epoch a random number that it drew at its start. heard is
// the epoch of the recipient that the sender hears, 0 for none. A peer is up when its hello
// says that it hears this broker's epoch, so only while both directions work, and until a link
// to it stays closed. The hash is left out between founders, and a last 0 with it.
//
// # Detours
//
// The servers of a full mesh pass nothing on for others. So if the way between two brokers is
// cut, a third that both reach does: within half a second each end puts its frames for the other
// into detour frames (detour.go).
//
// # Generations of a link
//
// A link is one direction of a class between two brokers. Its frames are numbered within a
// generation:
//
//  1. The sender opens a generation (open, repeated until it is acked), and numbers its
//     frames from 1.
//  2. The receiver acks how many bytes have arrived, which paces the sender's writes, and how
//     many its owner has consumed, which bounds what the sender accepts.
//  3. A receiver that misses a number answers gap, and ignores the rest of the generation. A
//     sender whose frames are not acked sends probes, which reveal a lost last frame too.
//  4. A gap, a lost peer, a lost connection or an unanswered probe ends the generation. The
//     owner is told once, and the next generation begins.
package backbone
