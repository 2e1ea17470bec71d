// Package standby keeps a second site ready to take over. A standby is a raft learner of every group, and gets their
// logs as any mirror does (package leaders). This package decides how much of them it applies.
//
// # Cuts
//
// Each group's log arrives at its own pace. A dead letter is stored in one group, and then removed from another. A
// worker publishes to one group, awaits the confirm, and acks in another. If a standby took over with the removal but
// without the store, the message would be lost. So it applies only up to an [entry.Cut]:
//
//  1. The standby asks the topology's leader for a cut (follow.go).
//  2. That broker reads the ends of all logs twice, from their leaders (cut.go). The first reading is the cut. The
//     second has all that was confirmed before the first one ended, and the cut needs it. No leader waits for this.
//  3. Once the standby's disk has all that the cut needs, the standby stores the cut, and applies up to it.
//
// The later entries, the tail, wait in the log. A promotion takes their messages, but not their removals. So a cut that
// stands still costs duplicates, and never messages.
//
// This relies on one rule: a removal shares the entry of its store, or is submitted only once a majority has the store.
// Transactions, dead letters, moves of queues and of messages, links, and MQTT's wills and QoS 2 must all keep it.
//
// # Catch-ups
//
// If a standby is too far behind in a group, the group's leader transfers a checkpoint and the message bodies. That
// checkpoint includes removals beyond the cut. So the standby first saves the group's state at the cut, and keeps all
// the group's bodies until it has a newer cut (catch_up.go). The standby must ask for that cut once the transfer has
// ended, because a transfer skips the messages that leave their queues while it runs.
//
// The leader may truncate its log during a transfer, so another transfer may have to follow. Each transfer brings
// only the bodies that are still missing. So the transfers get shorter, as long as the network between the sites
// carries more than the publishers send. A standby with a disk alarm catches up only if that frees its disk (full_disk.go).
//
// # Promotion
//
// If the active site is lost, an operator promotes one standby. That standby records the decision, and restarts
// (promote.go). Package survivor then makes a new cluster of the cut and the tail. The other standbys set their data
// aside, and join it. A broker of the former site records the takeover, and never serves again. A site that has lost
// only a group can be abandoned (abandon.go).
//
// While both sites are alive, a planned switch exchanges their roles instead, and loses nothing (switch.go).
//
// # Files
//
// All files are gzip streams, for the sake of their checksums.
//
//	DATA/standby/record         a [Record], as JSON
//	DATA/standby/GROUP.state    a group's checkpoint at the cut, while Record.Saved lists the group
//	DATA/standby/GROUP.staged   a group's checkpoint for the new cluster, during a promotion
package standby
