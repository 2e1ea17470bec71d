// Package routing finds the queues of a connection's publishes, and checks that those routes are current. A Router
// computes and caches the routes. A Verifier makes the check. An answer promises a publish if it tells the client
// that the queues have the message, as a confirm or a commit does.
//
// # The danger
//
// Each broker routes by its own copy of the topology, and that copy may lag. Suppose that a client binds a queue at
// broker A, gets the answer, and publishes at broker B. If B lacks the binding, it would confirm a message that has missed
// the queue. So B may promise a publish only if its route reflects each change that was answered before the publish
// arrived. No clock decides that.
//
// # Proofs and refreshes
//
// A broker has two ways to learn that its topology is current:
//
//   - A proof shows that it has every change that was answered. That takes one round trip: see package freshness.
//   - A refresh waits until it has every change that was committed. That is slower.
//
// The difference matters for names. A broker answers a redeclaration from its own topology, so a client may know of a
// queue or an exchange whose creation is committed, but not answered yet. A name that may be new therefore needs a refresh.
//
// # The three ways of a publish
//
// A publish needs no check if no answer can promise it. For the others, Verifier.Complete chooses one of these ways:
//
//  1. The publish names an existing queue, through the default exchange. No binding can add a queue, so it is submitted at
//     once. Only if the group no longer has the queue does UnprovedRoutes.CheckNames look for a new one of that name.
//     The topology may delete some queues without asking their groups (topology.Queue.MayOutliveName). A group
//     would still accept publishes to such a queue, so those take the third way.
//  2. The publish goes ahead of its proof: it is submitted at once, and only its answer waits, in
//     UnprovedRoutes.CheckAhead. This is the usual way through an exchange.
//  3. The goroutine that reads the connection waits for a proof or a refresh, and routes the publish afterwards. If
//     the wait fails, the publish is called "unrefreshed", and the broker promises nothing for it.
package routing
