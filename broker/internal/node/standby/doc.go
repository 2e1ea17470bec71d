// Package standby keeps a second site ready to take over. A standby is a raft learner of every group, and gets their
// logs as any mirror does (package leaders). This package decides how much of them it applies.
//
// # Cuts
//
// Each group's log arrives at its own pace. A dead letter is stored in one group, and then removed from another. If a
// standby took over with the removal but without the letter, the message would be lost. So it applies only up to a
// [entry.Cut]:
//
//  1. The standby asks the topology's leader for a cut (follow.go).
//  2. That broker reads the ends of all logs twice, from their leaders (cut.go). If no log has grown in between, they
//     all had those ends at one instant. Each entry before that instant has its causes before it too. The leaders
//     suspend their proposals between the two readings, but only so that this succeeds under load.
//  3. Once the standby's disk has every position of the cut, the standby stores the cut, and applies up to it.
//
// # Catch-ups
//
// A checkpoint takes one group beyond the cut. So the standby first saves that group's state, and releases none of its
// bodies until it has a newer cut (catch_up.go). That cut must be named after the transfer's end, because a transfer
// skips the messages that leave meanwhile.
//
// A transfer pins no log at its leader, so another one may have to follow. Each brings only the bodies that the former
// ones haven't. So they get shorter, as long as the line carries more than the publishers send.
//
// # Promotion
//
// The standby records the decision, and starts again (promote.go). Package survivor then makes a new cluster of the
// cut. The other standbys set their data aside, and join it. A broker of the former site records the takeover, and
// never serves again.
//
// # Files
//
// Both kinds of files are gzip streams, for the sake of their checksums.
//
//	DATA/standby/record         a [Record], as JSON
//	DATA/standby/GROUP.state    a group's checkpoint at the cut, while Record.Saved lists the group
package standby
