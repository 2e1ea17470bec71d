// Package balance decides from measured load which queues should change their group. It has no clock and does no I/O.
// Package grouping measures the load, calls [Plan], and moves the queues.
//
// Queues are cheapest in one group: a message for several of them is one entry, and their entries share packets and
// fsyncs. So they stay together until one of these things is measured:
//
//	strain                                            remedy
//	a flooded queue delays the quiet ones             the side with fewer queues leaves (flood.go)
//	the queues fill half of a broker's disk           families leave for groups without that broker (strain.go)
//	a group's loop is near its limit                  families leave for other groups
//	the processors of a leader are near their limit   families leave for other leaders
//
// A family is a set of queues that get the same messages. It always moves whole: each part would need its own entries.
//
// # Why no queue moves back and forth
//
// The measured strain only says whether to look. A move must also make the counted work, or the stored bytes, more
// even, and only a change of the load can undo that. A guess at the CPU time that a move saves would not do. If it were
// too low, the new leader would be strained next, and would send the queue back.
//
// The remedies don't undo each other either, because none brings a flood and a quiet queue together. And nothing moves
// when the load falls: only an operator's order gathers queues again (gather.go).
//
// # A starved machine
//
// A process that waits for other processes uses little CPU time, so it is not near its limit. Its loops seem busy, and
// its commits are slow. So a loop counts at most as busy as its process, and a starved broker's delays don't count.
package balance
