// Package queuemove brings the messages of queues that have gone to another group there, while clients use them.
//
// Package metadata says how a queue goes to another group. From then on its publishers and consumers use that one. The
// messages that the former group has follow:
//
//  1. The broker that leads the former group attaches a consumer to the queue there, once the clients' have left.
//     Before that it logs that ready messages die only in the new group from now on (queue.AppendDepart).
//  2. What it is given it enqueues in the new group, with the same ids (queue.AppendMoved), and then settles it.
//  3. When nothing is ready in the former group any more it says so (queue.AppendArrived): the messages that were
//     published since are given out from now on.
//  4. Messages that clients have unacked stay in the former group. What they give back follows too.
//  5. When the former group has none, and no broker can have a publish for it left, it gives the queue up.
//
// A message may come twice, when the broker is lost between 2 and 3. The new group knows which have come.
package queuemove
