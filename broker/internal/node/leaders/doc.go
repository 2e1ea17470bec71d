// Package leaders decides which broker leads each group, and changes the groups' raft members.
//
// [Elections] has one election for each local replica. An election runs on its group's loop. It drives the replica's
// elector, which watches the leader and helps to choose the next one (election.go). It also moves raft's members toward
// the group's placement (conf_change.go). [Heartbeats] announces the groups that this broker leads, and [Promotions]
// records each change of a leader.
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
package leaders
