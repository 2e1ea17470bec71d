// Package relocation carries the messages of a relocated queue to its new group, while
// clients use the queue.
//
// Package metadata describes how a queue switches groups. After the switch, the queue's publishers
// and consumers use the new group. The messages in the former group follow in these steps:
//
//  1. The former group's leader records in the log that from now on only the new group may
//     dead-letter or drop ready messages (queue.AppendDepart). Once the clients' consumers have
//     left, the leader attaches its own consumer, which is called a carrier.
//  2. The carrier enqueues each delivery in the new group, with the same id (queue.AppendRelocated), and then settles it.
//  3. When the former group has no ready messages left, the carrier notifies the new group (queue.AppendArrived),
//     which then starts to deliver the messages published since the relocation.
//  4. Unacked messages stay in the former group. If they are requeued, they are carried too.
//  5. The former group drops the queue once it is empty and no broker can have a publish in flight to it.
//
// If the leader is lost between steps 2 and 3, a message may be sent twice. The new group ignores
// the duplicate.
package relocation
