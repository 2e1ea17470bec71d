// Package bodies reads the bodies of messages for those who write them to clients: the
// connections and the dead-letter worker.
//
// A delivery has no body, only a reference: group, index of the log entry, offset and size.
// A Reader looks for the body in this order:
//
//	this broker has a copy of the group         it has none
//	1  what the leader sent along with the delivery
//	2  the entry that was read last             2  what was fetched ahead
//	3  the group's recent entries, in memory    3  another broker that has a copy: a fetch
//	4  an entry that other readers share
//	5  the log, on disk
//
// To a broker with a copy bodies are sent along where little is delivered. A copy may have yet to
// apply the entry that the leader has delivered from; the reader waits for that.
//
// A fetch is one request for several bodies (gateway.MsgFetch), those of the deliveries that
// the same connection writes next included, and answers in pieces (gateway.MsgFetched). The
// leader is asked first, and then the other copies in turn. So no group's loop ever waits for
// a disk or a link on account of a body.
//
// A Backlog reads all messages of a group for a backup, in the log's order. Where this broker has no
// copy, another one reads it and is asked for piece after piece (gateway.MsgCopy).
//
// Package cluster makes the Source of a clustered broker and hands it the messages of fetches.
// This package reads from package queuegroup's groups, and asks package gateway who leads and
// what came along.
package bodies
