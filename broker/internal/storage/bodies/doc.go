// Package bodies reads message bodies for connections and for the dead-letter worker.
//
// A delivery has no body, only a reference: group, index of the log entry, offset and size.
// A Reader first checks whether the leader sent the body with the delivery. If not, and this broker
// has a replica of the group, the Reader looks in these places, in order:
//
//  1. the entry that was read last
//  2. the group's recent entries, in memory
//  3. an entry that other readers share
//  4. the log, on disk. If delays have put the messages in another order than the log's, the Reader
//     reads each message alone instead of its whole entry
//
// If this broker has no replica, the Reader looks among the bodies that were fetched ahead. If the body
// is not there, the Reader fetches it from another broker that has a replica.
//
// At low delivery rates the leader sends the bodies with the deliveries, even to a broker that has a
// replica. If the local replica has not applied a delivery's entry yet, the reader waits until it has.
// A sick broker fetches the body instead.
//
// A fetch (groupmsg.BodyRequest) requests several bodies at once, including those for the connection's
// next deliveries. The answer comes in pieces (groupmsg.Piece). The leader is asked first, then
// the other replicas in turn. No group's loop ever waits for a disk or a lane to get a body.
//
// A reader that meets a damaged entry waits until package damage has mended it, or has set its messages aside.
//
// A Backlog reads all messages of a group for a backup, in log order. If this broker has no replica,
// the Backlog requests the messages piece by piece from another broker (groupmsg.CopyRequest).
//
// A StreamReader reads a stream's chunks from this broker's files (package streamfiles). If the broker has no
// replica, or a damaged one, the reader fetches them, with groupmsg.ChunkRequest. If no replica sends a chunk, a probe
// asks each replica where its next good chunk begins (probe.go). A reader skips the chunks that all replicas lack.
//
// Package cluster creates the Source of a clustered broker and passes the fetch messages to that
// Source. Package bodies reads from the groups of package queuegroup. Package gateway provides the
// current leader and the bodies that came with deliveries.
package bodies
