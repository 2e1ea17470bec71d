// Package grouping decides which group has a queue. The Assigner chooses the group of a new queue. The Relocator
// takes queues to another group, when an operator asks for it or when the Spreader evens out the groups.
//
// # A relocation
//
// A queue is relocated to another group in five steps. hold.go has steps 1 to 4, and package relocation has step 5.
//
//  1. The topology records the destination. The queue is now held: its publishers wait.
//  2. Each broker waits until its clients' earlier publishes have reached the old group, and then
//     announces that they have arrived. This step is called the flush: see metadata.Flushes.
//  3. The old group seals the queue. The new group adopts it, with all its state except the messages.
//  4. The topology records the new group. Publishers and consumers switch to it.
//  5. The existing messages are carried to the new group.
//
// A queue's record in the topology shows the progress in three fields, together called its Home. Group is the
// present group. Next is the destination while the queue is held. Former is the old group during step 5. A Home
// with neither Next nor Former is settled.
//
// If the broker that relocates the queue fails, the topology's leader undoes step 1: see OverdueHolds.
//
// That broker may only have been slow, and may go on with its steps later. So each hold has an epoch, and every
// later step names it. The topology and the groups refuse a step with an outdated epoch. Safety therefore
// depends on no timeout. The timeouts only bound the publishers' wait.
package grouping
