// Package grouping decides which group has a queue. The Assigner chooses the group of a new queue. The Relocator
// takes queues to another group, when an operator asks for it, when the Spreader follows the load, or when the
// Storer finds a queue in memory that a policy mirrors.
//
// # Following the load
//
// A new queue joins the others of its vhost (together.go). Each broker watches its own counters (gauge.go). One that
// stays strained lets all brokers measure for a moment, and moves the queues that balance.Plan names (spread.go).
//
// # A move
//
// A queue moves from group A to group B in these steps. At each instant, at most one of them answers for it.
//
//  1. Any broker records the destination in the topology (relocator.go).
//  2. A's leader copies the contents of the messages to B, while A serves the queue (copy.go). It repeats that for the
//     newer messages until few are left.
//  3. A's leader records the hold (hold.go). Each broker keeps back its requests for the queue, and announces when A
//     has answered the earlier ones. That is called the flush: see metadata.Flushes.
//  4. A freezes the queue. B gets the last contents, and then the queue's whole state in one op.
//  5. A's leader records that the queue is handed over. Each broker reports its consumers and unacked messages to B,
//     and announces that too.
//  6. B's leader thaws the queue, and records B as its group (finish.go). The brokers send the requests that they
//     have kept back. A drops its frozen queue.
//
// Clients wait from step 3 to step 6. topology.Move shows the queue's record at each step, queue/move.go has the
// groups' ops, and gateway.Moves lets the requests follow the queue.
//
// If a step up to 4 fails, the move is given up, and the record says why. If A's leader changes before step 5, the next
// one begins again at step 2. A hold that nobody ends is cancelled by the topology's leader: see OverdueHolds. From
// step 5 on, each leader of B continues.
//
// Either group may lose its majority, and go on from any one replica. So B gets only the messages that all replicas of A
// have, and the freeze and the handover each wait for all replicas of their group. If B goes on without any replica,
// registry.Reconciler brings it the messages that A still has.
//
// A broker may only have been slow, and may go on with its steps later. So the copying and the hold each have an
// epoch, and every step names it. The topology and the groups refuse a step with an outdated epoch. Safety therefore
// depends on no timeout. The timeouts only bound the clients' wait.
//
// No wait can cover a broker that was removed while it was partitioned. So A remembers each queue that has moved away,
// and refuses late publishes to it.
//
// A may be a broker's group in memory. If that broker is lost before step 5, the queue ends with it, like any queue in
// memory. From step 5 on the topology refuses that deletion, and B goes on alone.
//
// The alternative was to hand the queue over first, and to copy afterwards. But then B would have to deliver, expire and
// dead-letter messages whose bodies it lacks, and a move could not be cancelled. The price of copying first is that a move
// can't finish while the backlog grows faster than the copying.
package grouping
