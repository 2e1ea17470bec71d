// Package cluster joins a broker to the others of its cluster: it knows which of them can be
// reached and trusted, carries their messages, decides who has and who leads which group, and brings
// back a broker that has lost its data.
//
// # Who decides which broker leads?
//
//  1. Layout (placement.go) gives each queue group --copies brokers, and an order in which they are to
//     lead it. All brokers compute the same layout from the brokers' names.
//  2. The groups' electors (package elect) choose a leader among the brokers that are there: the one
//     with the most complete log and, of several, the first in that order. election.go drives them.
//  3. raft (package replicate) makes the choice safe: a broker leads when a majority votes for it.
//  4. A preferred leader that comes back gets the lead back once it has caught up; an operator can
//     give it to any broker that has a copy.
//
// # What happens when a leader is lost?
//
//  1. Its beats stop, or the backbone says that the route to it is lost (PeerDown).
//  2. The electors of the other copies open a round: once a majority misses the leader, they compare
//     their positions.
//  3. The most complete copy campaigns at once, raft elects it, and it commits an entry of its own
//     term.
//  4. The brokers' gateways learn of it (reportState; observeLeader where a broker has no copy) and
//     resume: they tell it what their clients hold, and send again what was not confirmed. Package
//     gateway has the details.
//
// A planned stop hands the groups over first (HandOver), so that nobody waits for missing beats.
//
// # What happens when the link between two brokers is cut?
//
// Others reach both. Each end tells them that it misses the other, and they pass it on
// (missed.go). The groups that are led at an end move to a broker that all reach, before the
// ends count as down for one another, and so before what their clients hold is given to others.
// An in-memory queue can't move: clients at the other end reach it again when the link is back.
//
// # How does a replaced broker get its data?
//
// A broker that starts with an empty directory has forgotten the votes and acks that its raft ids
// have given. So it must never use these ids again, and comes back as another member: a replacement
// (replace.go, conf_change.go).
//
//	the broker without its data              the others
//	1  starts as in a new cluster     ────▶  know it by another incarnation (incarnations.go): it is
//	                                         wiped, and its messages are ignored
//	2  takes a replacement id for     ◀────  MsgWiped
//	   good, and ends
//	3  starts again, under that id    ────▶  it is still not trusted
//	4                                        an operator calls "mirrormq replace"; MsgReplace tells
//	                                         all brokers
//	5                                        the topology's leader has its group remove the old id
//	                                         and add the new one as a learner
//	6  is a member of the topology    ◀────  trust it from here on; the leaders of its other groups
//	                                         do the same as the topology's
//	7  gets a checkpoint, the live    ◀────  as any mirror that fell behind: see package snapshot
//	   bodies and the log
//	8  serves clients                 ◀────  each group's leader makes the learner a voter, once it
//	                                         has nearly all
//
// Who the members are is in raft's log and in checkpoints. The operator's order is needed for the
// topology alone.
//
// # How is a broker found at a new address?
//
// It dials the others, and writes its address into the topology's members before it serves clients. The others
// dial that address from then on, and keep it for their next start (backbone_address.go).
//
// # The rest
//
// Brokers announce their status to one another: the addresses at which clients reach them, and
// whether they run out of memory or disk (status.go). They also tell up to where they have applied the
// topology's log, so that a queue that was declared at one broker can be used at all (applied.go).
//
// Package broker makes the cluster, and calls it when it starts, stops, and when an operator asks for
// something. Package backbone calls it with messages and with lost links and brokers (messages.go,
// peer_events.go). The cluster calls the groups' loops (raftgroup), gateways and their servers
// (gateway), and makes the parts that need other brokers: snapshot.Transfers and bodies.Source.
package cluster
