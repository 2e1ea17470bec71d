// Package cluster connects a broker to the other brokers of its cluster. It tracks which of them
// are reachable and trusted, carries their messages, decides which brokers hold and lead each
// group, and readmits a broker that has lost its data.
//
// # Which brokers have a replica of a group?
//
// The topology's member list records this as the group's placement, and [Layout] is this broker's
// view of that list. The founders (the brokers that create a cluster) compute the first placement
// from their names (placement.go). Later, [Rebalance] or an operator (pin.go) changes the placement.
// Rebalancing also spreads each group over the brokers' zones (zones.go).
// assignment.go answers a different question: which group gets a new queue.
//
// # When may empty brokers found a cluster?
//
// An empty broker doesn't vote until the other listed brokers have accepted its data directory
// (acceptance.go). Package membership decides whether it needs all of them, and asks those that don't
// connect. It also listens for brokers that joined later. Brokers of two clusters with the same list
// refuse each other (other_cluster.go).
//
// # How does a joining broker get its replicas?
//
//  1. A member adds the broker to the member list in the state "joining" ([Join]). The broker gets a
//     replica of the topology, and becomes active once that replica is a voter ([Layout.Align]).
//  2. The topology's leader calls [Rebalance] (rebalance.go), which adds the broker to the placement
//     of one queue group. The broker sees the new placement and opens an empty replica.
//  3. That group's leader adds the broker as a raft learner (nextChange in conf_change.go) and sends
//     the log to the broker. If the start of the log has been deleted, package snapshot sends a
//     checkpoint first.
//  4. Once the learner has caught up, the leader makes it a voter and removes any member that is no
//     longer in the placement. The leader then reports the group as rebalanced, and step 2 is
//     repeated for the next group.
//
// When a broker is draining or leaving, it gives up its replicas by the same steps (leave.go).
//
// # Who decides which broker leads?
//
//  1. A group's placement lists its brokers in order of preference: the first is the preferred leader.
//  2. The groups' electors (package elect) choose the reachable broker with the most complete log.
//     The order of preference breaks ties. election.go drives the electors.
//  3. raft (package replicate) makes the choice safe: a broker leads when a majority votes for it.
//  4. A preferred leader that comes back regains leadership once it has caught up; an operator can
//     transfer leadership to any broker that has a replica.
//
// # What happens when a leader is lost?
//
//  1. The leader's heartbeats stop, or the backbone reports that the route to the leader is lost
//     (PeerDown).
//  2. The electors of the other replicas start an election round. Once a majority can't reach the
//     leader, they compare their log positions.
//  3. The broker with the most complete replica campaigns at once. raft elects that broker, which then
//     commits an entry of its own term.
//  4. The brokers' gateways learn of the new leader (reportState, or observeLeader on a broker
//     without a replica) and resume: they report their clients' unacked deliveries and resend
//     unconfirmed ops. Package gateway has the details.
//
// A planned stop transfers leadership first (HandOver), so no broker has to wait for a timeout.
//
// # What happens when the route between two brokers breaks?
//
// The other brokers still reach the two brokers at the ends of the lane. Each end reports that it
// can't reach the other, and the other brokers relay the report (missed.go). Both ends transfer
// leadership of their groups to a broker that all brokers can reach. This happens before the ends
// consider each other down, so their clients' unacked deliveries are not requeued. An in-memory queue
// can't move to another broker. So if such a queue is at one end, clients at the other end can't reach
// the queue until the lane is back.
//
// # How does a replaced broker get its data?
//
// A broker that starts with an empty directory has forgotten the votes and acks that it gave under
// its raft ids. So it must never use these ids again. It comes back as another member, a replacement
// (replace.go, conf_change.go).
//
//	the broker without its data              the other brokers
//	1  starts as in a new cluster     ────▶  see a different incarnation (incarnations.go), mark the
//	                                         broker as wiped, and ignore its messages
//	2  persists a replacement id      ◀────  send MsgWiped
//	   and stops
//	3  starts again, under that id    ────▶  still don't trust the broker
//	4                                        an operator calls "mirrormq replace"; MsgReplace informs
//	                                         all brokers
//	5                                        the topology's leader removes the old id
//	                                         and adds the new one as a learner
//	6  is a member of the topology    ◀────  trust the broker from now on; the leaders of its other
//	                                         groups repeat step 5
//	7  gets a checkpoint, the live    ◀────  send these as to any mirror that fell behind: see package
//	   bodies and the log                    snapshot
//	8  serves clients                 ◀────  each group's leader makes the learner a voter, once the
//	                                         learner has nearly caught up
//
// Each group records its members in its raft log and its checkpoints. The operator's command is needed
// only to admit the replacement to the topology group.
//
// # How is a broker found at a new address?
//
// The broker dials the others, and writes its address into the topology's member list before it
// serves clients. The others dial that address from then on, and keep it for their next start
// (backbone_address.go).
//
// # How does a standby site take part?
//
// Its brokers are learners of every group (standby.go). A planned switch exchanges the sites' roles (switch.go).
//
// # The rest
//
// Brokers announce their status to one another: their client addresses, and whether they are low on
// memory or disk (status.go). They also announce their applied index in the topology's log, so that
// a queue declared at one broker is usable at every broker (applied.go).
//
// Package broker creates the Cluster and calls it at start, at stop and for operator commands.
// Package backbone passes messages to the Cluster and reports lost lanes and brokers (messages.go,
// peer_events.go). The Cluster calls the groups' loops (raftgroup), and the gateways and their
// servers (gateway). The Cluster also creates the parts that need other brokers: snapshot.Transfers
// and bodies.Source.
package cluster
