// Package relocation finishes the relocations that a release below format level 7 has begun. Package grouping has the
// moves of this release, which don't use it.
//
// Such a release switched a queue's group first. After the switch, the queue's publishers
// and consumers use the new group. The former group's messages are then carried over in these steps:
//
//  1. The former group's leader records a departure in the log (queue.AppendDepart). From then on,
//     only the new group may dead-letter or drop ready messages. The leader then attaches its own
//     consumer, which is called a carrier, in place of the clients' consumers. If the queue has a single
//     active consumer, those get some time to leave by themselves.
//  2. The carrier enqueues each delivered message in the new group, with the same id
//     (queue.AppendRelocated). It then settles the message in the former group.
//  3. When the former group has no ready messages left, the carrier notifies the new group
//     (queue.AppendArrived). The new group then starts to deliver the messages that were published
//     after the switch. If the queue is ordered by key, this step also waits for the unacked messages.
//  4. The carrier reads the delayed messages, and enqueues them in the new group with their due
//     times: see delay_transfer.go in package queue. A message that waits for a retry went in step 2,
//     with the rest of its pause.
//  5. Unacked messages stay in the former group. If they are requeued, they are carried too.
//  6. The former group drops the queue once the queue is empty there and no broker can still have a
//     publish in flight to that group.
//
// The file steps.go chooses among steps 3 to 6.
//
// If the leader is lost between steps 2 and 3, a message may be sent twice. The new group ignores
// the duplicate. The groups refuse the steps of a carrier whose relocation has ended: see epoch.go.
package relocation
