package grouping

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// spreadInterval is how often the topology's leader checks whether queues should change groups.
	// spreadPause is the delay after a failed attempt.
	spreadInterval = time.Second
	spreadPause    = 10 * time.Second
	// maxSpread limits how many queues move together, because each takes room in two groups meanwhile.
	maxSpread = 32
	// maxAttempts is how many moves of one queue may be given up before the spreading leaves it in its group. Each
	// attempt may pause the queue's clients, and copies all its messages.
	maxAttempts = 3
)

// Spreader owns the choice of the queues that change groups to make the groups even. Set all its exported fields.
type Spreader struct {
	base.Runtime
	Topology  Topology
	Gateways  *base.Table[entry.GroupID, *gateway.Client]
	Layout    *placement.Layout
	Relocator *Relocator

	// failed counts each queue's moves that have begun, and were given up. Other queues come first, so that these don't
	// hold the rest up.
	failed map[entry.QueueID]int
}

// Spread runs until the broker stops. It evens out the groups' queue counts while this broker leads the topology
// and the member list has the flag Spreading. That flag is set when an operator adds groups or asks for even
// groups. Without the flag, Spread moves nothing, however uneven the groups become.
func (sp *Spreader) Spread() {
	pause := spreadInterval
	isSpreading := func(s *topology.State) bool { return s.Members() != nil && s.Members().Spreading }
	for sp.Topology.Await(sp.Context, isSpreading) == nil && base.Sleep(sp.Context, pause) == nil {
		pause = spreadInterval
		leader, _ := sp.Gateways.Get(entry.Topology).Known()
		if leader != sp.Layout.Self() {
			sp.failed = nil // Another broker may end this spreading, and the counts must not outlast it.
		} else if !sp.SpreadSome() {
			pause = spreadPause
		}
	}
}

// SpreadSome relocates one batch of queues if necessary. It returns false if that failed.
func (sp *Spreader) SpreadSome() bool {
	members := sp.Topology.Members()
	if members == nil || !members.Spreading {
		return true
	}
	var queues []*topology.Queue
	var to entry.GroupID
	// members.Groups includes the topology, which has no queues.
	isBusy := false
	sp.Topology.View(func(s *topology.State) {
		isBusy = slices.ContainsFunc(s.Registry().Relocating(), func(q *topology.Queue) bool { return q.Move.To != 0 })
		queues, to = toSpread(s, len(members.Groups)-1, sp.failed)
	})
	if isBusy { // The groups' counts are about to change.
		return true
	}
	if to == 0 { // The groups are as even as they can get.
		sp.failed = nil
		ctx, cancel := context.WithTimeout(sp.Context, gateway.CallTimeout)
		defer cancel()
		return sp.endSpreading(ctx, members) == nil
	}
	if len(queues) == 0 { // The candidates' earlier relocations must end first.
		return true
	}
	var ids []entry.QueueID
	for _, q := range queues {
		ids = append(ids, q.ID)
	}
	relocated, err := sp.Relocator.RelocateQueues(sp.Context, ids, to)
	sp.countFailures(queues, err)
	if waitsForBroker(err) { // A broker is unreachable. Log nothing: the command "status" shows that.
		return false
	}
	if err != nil {
		sp.Logger.Info("can't move queues to another group yet", "group", to, "err", err)
		return false
	}
	sp.Logger.Info("moved queues to even out the groups", "queues", len(relocated), "to", to)
	return true
}

// countFailures takes the records of some queues from before their moves. A move that was refused before it began has
// cost nothing, so it doesn't count. The exception is a queue that is too large, because it would hold the rest up.
func (sp *Spreader) countFailures(queues []*topology.Queue, refusal error) {
	for _, before := range queues {
		q := sp.Topology.QueueByID(before.ID)
		var failure string
		switch {
		case q != nil && (errors.Is(refusal, errNoDisk) || errors.Is(refusal, errNoMemory)):
			failure = refusal.Error()
		case q != nil && q.Epoch != before.Epoch && q.Move.Failure != "":
			failure = q.Move.Failure
		default:
			continue
		}
		base.Put(&sp.failed, q.ID, sp.failed[q.ID]+1)
		if sp.failed[q.ID] == maxAttempts {
			sp.Logger.Warn("the spreading leaves a queue in its group: remove the cause, and run mirrormq move queues",
				"queue", q.Name, "vhost", q.Vhost, "attempts", maxAttempts, "err", failure)
		}
	}
}

// endSpreading records that the queues are spread, by clearing the flag Spreading. The topology refuses the new
// list if the members have changed meanwhile.
func (sp *Spreader) endSpreading(ctx context.Context, known *memberlist.Members) error {
	next := known.NextVersion()
	next.Spreading = false
	_, err := sp.Topology.Change(ctx, topology.AppendPutMembers(raftgroup.TakeOps(), next))
	return err
}

// QueuesToSpread returns how many queues must change groups to make the groups even. Unless the flag Spreading is
// set, it ignores small differences between the groups' counts (see Layout.IsUneven), and returns 0 for them. It
// takes O(queues) time for uneven groups.
func (sp *Spreader) QueuesToSpread(members *memberlist.Members) (n int) {
	sp.Topology.View(func(s *topology.State) {
		counts := queueCounts(s, len(members.Groups)-1)
		emptiest := slices.Min(counts)
		matters := func(count int) bool { return members.Spreading || sp.Layout.IsUneven(emptiest, count) }
		if !matters(slices.Max(counts)) {
			return
		}
		moves, fullest := 0, 0
		for i, surplus := range surpluses(counts, movableQueues(s.Registry().Unsorted(), len(counts))) {
			if surplus > 0 {
				moves += surplus
				fullest = max(fullest, counts[i])
			}
		}
		// The first check used the fullest of all groups, which may have no movable queue. So repeat the check with the
		// fullest group that can give queues away.
		if matters(fullest) {
			n = moves
		}
	})
	return n
}

// toSpread chooses queues of the group with the largest surplus, and returns them with the group that lacks the
// most. The destination is 0 if no move would make the groups more even. The list is empty while all candidates
// are still being relocated. It has queues whose moves have failed only if the others are too few.
func toSpread(s *topology.State, groups int, failed map[entry.QueueID]int) (queues []*topology.Queue, to entry.GroupID) {
	movable := movableQueues(s.Registry().All(), groups)
	for i := range movable {
		movable[i] = slices.DeleteFunc(movable[i], func(q *topology.Queue) bool { return failed[q.ID] >= maxAttempts })
	}
	surplus := surpluses(queueCounts(s, groups), movable)
	most, least := slices.Max(surplus), slices.Min(surplus)
	if most == 0 {
		return nil, 0
	}
	shortfall := -least
	batchSize := min(most, shortfall, maxSpread)
	for failures := range maxAttempts {
		for _, q := range movable[slices.Index(surplus, most)] {
			if failed[q.ID] == failures && !q.IsMoving() && len(queues) < batchSize {
				queues = append(queues, q)
			}
		}
	}
	return queues, entry.GroupID(slices.Index(surplus, least) + 1)
}

// queueCounts returns the number of queues in each group. Index 0 is group 1.
func queueCounts(s *topology.State, groups int) []int {
	counts := make([]int, groups)
	for i := range counts {
		counts[i] = s.Registry().QueuesIn(entry.GroupID(i + 1))
	}
	return counts
}

// movableQueues returns the queues that spreading may move, by group. Index 0 is group 1.
func movableQueues(all []*topology.Queue, groups int) [][]*topology.Queue {
	movable := make([][]*topology.Queue, groups)
	for _, q := range all {
		if !staysInItsGroup(q) && int(q.Group) <= groups { // The caller's member list may lack the newest group.
			movable[q.Group-1] = append(movable[q.Group-1], q)
		}
	}
	return movable
}

// surpluses returns how many queues each group must give away to make the groups even. The number is negative for a
// group that gets queues. The function simulates all moves, each from the fullest group with a movable queue to the
// emptiest group. Planning all moves at once keeps a queue from moving twice. It takes O(moves · groups) time.
func surpluses(counts []int, movable [][]*topology.Queue) []int {
	surplus, planned := make([]int, len(counts)), slices.Clone(counts)
	for {
		to := slices.Index(planned, slices.Min(planned))
		from := to
		for i := range planned {
			if planned[i] > planned[from] && surplus[i] < len(movable[i]) {
				from = i
			}
		}
		if planned[from] <= planned[to]+1 {
			return surplus
		}
		planned[from]--
		planned[to]++
		surplus[from]++
		surplus[to]--
	}
}

// staysInItsGroup reports whether spreading leaves a queue alone. Streams can't move, and queues in memory count
// in no group. A "client-local" queue has asked for a leader on the broker that declared it, and another group may have
// another leader.
func staysInItsGroup(q *topology.Queue) bool {
	return q.InMemory() || q.IsStream() || queueargs.LeaderLocator(q) == "client-local"
}
