// Package bodies reads message bodies for connections and for the dead-letter worker.
//
// A delivery has no body, only a reference: group, index of the log entry, offset and size.
// A Reader looks for the body in this order:
//
//	if this broker has a copy of the group      if it has no copy
//	1  the body that the leader sent with the delivery
//	2  the entry that was read last             2  the bodies that were fetched ahead
//	3  the group's recent entries, in memory    3  another broker that has a copy: a fetch
//	4  an entry that other readers share
//	5  the log, on disk
//
// At low delivery rates the leader sends the bodies with the deliveries, even to a broker that has a
// copy. If the local copy has not applied a delivery's entry yet, the reader waits for that.
//
// A fetch (gateway.MsgFetch) requests several bodies at once, including those for the connection's
// next deliveries. The answer comes in pieces (gateway.MsgFetched). The leader is asked first, then
// the other copies in turn. No group's loop ever waits for a disk or a link to get a body.
//
// A Backlog reads all messages of a group for a backup, in log order. If this broker has no copy,
// it requests them piece by piece from another broker (gateway.MsgCopy).
//
// Package cluster creates the Source of a clustered broker and passes the fetch messages to it. This
// package reads from package queuegroup's groups. Package gateway provides the current leader and
// the bodies that came with deliveries.
package bodies
