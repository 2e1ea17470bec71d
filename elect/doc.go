// Package elect decides, for each group, when its leader is lost and which mirror should
// follow it: the most caught-up one that is alive. raft holds the election itself. An
// Elector tells the group's owner when to make raft forget the leader, campaign, or
// transfer leadership.
//
// The package is pure: it has no goroutine, clock, I/O or randomness of its own. Time
// comes with each input, and what to do comes back as actions. Its owner is package
// cluster, which passes the actions to package replicate.
//
//	beats of other brokers ──▶ ParseBeats ──▶ Elector.Beat ┐
//	datagrams of other brokers ▶ ParseMessages ▶ .Receive  │
//	the backbone's routes ───────────────▶ .PeerUp, .PeerDown ├─▶ Elector (one a group)
//	raft's state ──────────────────────────────▶ .SetState │      │
//	time ──────────────────────────────────────────▶ .Tick ┘      ▼
//	                                      Actions: Send, ForgetLeader, Campaign,
//	the group's loop ──▶ Beater.Lead        TransferLeader, Fence, Promoted
//	every 50 ms ───────▶ Beater.Make ──▶ one datagram for every peer
//
// # A round
//
// A round is how the mirrors of a group agree that the leader is lost, and compare their
// positions. Times are the defaults of Timing, stretched up to three times while beats
// come late.
//
//  1. A mirror opens a round when it has had no beat for 300 ms (LeaderTimeout), or when
//     the backbone has lost the route to the leader. It makes raft forget the leader and
//     sends its position to the others.
//  2. A mirror that has missed the leader for 200 ms (JoinTimeout) joins the round, and
//     sends its position too. One that hears the leader objects. So a mirror that is deaf
//     alone deposes nobody: a round needs a majority.
//  3. Once every living peer has answered, or after 50 ms (GatherTimeout), each mirror
//     ranks the positions. The best campaigns at once, and again until there is a leader.
//     Each next one campaigns 150 ms later (CampaignStagger) than the one before it.
//  4. The round ends when a leader of its term or a later one is known, or when the old
//     leader is heard again.
//
// A round's number is the lowest term that the new leader can have. A mirror that learns
// of a higher number adopts it.
//
// # Useless changes
//
// A change of leaders was useless if the former leader was only slow. Each such change doubles
// how long the next leader may be silent (up to 900 ms) or missed (up to 3.2 s), until there was
// none for 30 s. A lost route still counts at once.
//
// # Quiescent groups
//
// Where nothing happens for half a second a group is quiescent: its leader's beats say so, and no
// loop or elector of it does anything. A [Watch] hears the beats for all such groups of a broker.
// It has the electors go on when a beat says something new, or none has come for 150 ms: so a lost
// leader is found as soon as any other.
//
// # A link is cut
//
// Where a link between two brokers is cut, each misses the other, though a third one may
// reach both. A round gets nowhere then: the third one hears the leader. So brokers tell one
// another whom they can't reach, and the owner counts by how many living ones each broker is
// missed (LocalState.Missed). A leader that others have missed for 200 ms (missedTime)
// transfers leadership to the mirror that the fewest miss, if these are fewer. It goes back
// as balancing does, but not to a broker that was missed within the cooldown; that doubles
// each time, so that a link which comes and goes moves leaders ever more rarely.
//
// The alternative was to have the third broker campaign. It knows only its own links: where
// two links are cut, brokers would depose one another in turn.
//
// # Ack quorums below a majority
//
// A message may be confirmed once n disks have it, 1 < n < majority. A majority may then
// lack a confirmed message. The winner therefore needs the positions of N−n+1 of the N
// members: any n members include one of them (Flexible Paxos: Howard, Malkhi and
// Spiegelman 2016, section 3).
//
// Such a position counts only when it is fenced: the mirror refuses leaders of terms below
// the round's (the action Fence) before it sends the position. Otherwise the old leader
// could confirm messages with that mirror after the comparison. The fence has to survive a
// restart for the same reason. It cannot be undone, so a mirror sets it only when a
// majority agrees that the leader is lost. After 5 s (FenceTimeout) without enough fenced
// positions the best known mirror campaigns, and the promotion counts as unclean.
//
// In groups without such quorums the mirrors of a round stop listening to the old leader
// too (Elector.RefusesBelow), but listen again when the majority is gone.
//
// # Messages
//
// Integers are uvarints, strings a uvarint length and bytes. A datagram has one beat of
// each group that its sender leads, or any number of messages.
//
//	beats:     1 | 'b' | n × { group | term | position term | position index }
//	           1 | 'q' | n × { the same | 1 if the group is quiescent, else 0 }
//	messages:  1 | 'm' | n × { kind | group | term | round | position term | position index
//	                           | flags | reason | name | promotion if kind is Elected }
//	promotion: from | to | clean | leaderless in µs | n | n × { name | term | index | flags }
package elect
