package queuegroup

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A message "dies" when it has to be dead-lettered. A group's leader logs each death, hands the
// message to the dead-letter worker (package deadletter), and remembers the message until it has
// left its queue.

// maxStartedDeaths is a soft limit on how many dead messages of a queue are logged and handed to the
// worker at a time. Each such message costs 36 bytes on every replica. The other dead messages wait at
// the leader, as id ranges.
const maxStartedDeaths = 1 << 16

// deadLettering is the leader's state for the messages that it is dead-lettering.
type deadLettering struct {
	queues map[entry.QueueID]*deadLetterJobs // the queues in which messages have died
	due    []*deadLetterJobs                 // queues that may have jobs to start; duplicates are allowed
	// unregistered holds the last records of the queues that the topology has dropped and the group
	// still has. The worker needs a queue's record to route its dead letters.
	unregistered map[entry.QueueID]*topology.Queue
}

// deadLetterJobs are the unfinished jobs of one queue, in order.
type deadLetterJobs struct {
	queue    entry.QueueID
	jobs     []*deadLetterJob
	started  int    // jobs[:started] are being logged, or are with the worker
	messages uint64 // number of messages in the started jobs
	// Deaths are numbered within a stream, which is a sequence with a random id (see queue.Death).
	// These two fields hold the id of the queue's stream, and the highest sequence number in it.
	stream, last uint64
	// The jobs up to the sequence number in the field finished have ended. All dead messages up to the
	// one in the field settled have left the queue. That number doesn't rise while the queue keeps any.
	finished, settled uint64
	kept              keptMessages
	answers           []answer // in the order of their jobs
}

// jobsOf returns the unfinished jobs of a queue.
func (d *deadLettering) jobsOf(q entry.QueueID) []*deadLetterJob {
	if l := d.queues[q]; l != nil {
		return l.jobs
	}
	return nil
}

// busy returns the ids of the queues that have unfinished jobs, in ascending order.
func (d *deadLettering) busy() (queues []entry.QueueID) {
	for q, l := range d.queues {
		if len(l.jobs) > 0 {
			queues = append(queues, q)
		}
	}
	slices.Sort(queues)
	return queues
}

// deadLetterJob is a set of messages of one queue that died of the same cause.
type deadLetterJob struct {
	*deadletter.Job
	last    uint64          // the sequence number of the job's last death; 0 while its deaths have no numbers
	channel queue.ChannelID // the channel that rejected the messages under this leader, or 0
	isRetry bool            // the messages are among deadLetterJobs.kept
	size    uint64          // the number of messages
	// isHandled is set once the worker is done. The jobs of a queue finish in order, and then call their callbacks.
	isHandled bool
	retried   func() // only for a retry
	after     []func()
}

func (j *deadLetterJob) runAfter() {
	for _, f := range j.after {
		f()
	}
	j.after = nil
}

// removeDead removes messages that expired, were requeued too often, or exceed their queue's length
// limit. They are dead-lettered if the queue has a dead-letter exchange.
func (g *Group) removeDead() {
	g.dispatcher.Removable(func(q entry.QueueID, why queue.Cause, ranges []entry.Range) {
		record := g.record(q)
		deadLetters := true // If the local topology lacks the queue, the worker waits until the queue appears there.
		if record != nil {
			_, _, _, deadLetters = queueargs.DeadLetterExchange(record)
		}
		if deadLetters {
			g.deadLetter(q, why, 0, ranges)
			return
		}
		g.countDropped(record, why, entry.Count(ranges))
		g.ownOps = queue.AppendSettle(g.ownOps, q, ranges)
	})
}

// record returns a queue's record, or nil if the local topology lacks the queue.
func (g *Group) record(q entry.QueueID) (record *topology.Queue) {
	g.config.Metadata.View(func(s *topology.State) { record = s.QueueByID(q) })
	return record
}

// removeDeadNow does the work of removeDead before the round ends, so that every message that has died
// has a job. Waiting consumers go first, as at the end of a round. Their deliveries are sent at once. If
// the deliveries stayed buffered and a gateway resumed later in this round, that gateway would miss
// them, and no other consumer would get them.
func (g *Group) removeDeadNow() {
	if g.dispatcher == nil || g.loop.Err() != nil || g.server.Recovering() {
		return
	}
	g.dispatcher.AdvanceClock(g.time())
	g.dispatch()
	g.sendDeliveries()
	g.removeDead()
}

// deadLetter adds a job, which startDeadLettering starts later. REQUIRES: the dispatcher no longer
// delivers the messages.
func (g *Group) deadLetter(q entry.QueueID, why queue.Cause, channel queue.ChannelID, ranges []entry.Range) *deadLetterJob {
	j := &deadLetterJob{Job: &deadletter.Job{Source: g, Queue: q, Cause: why, Ranges: slices.Clone(ranges)}, channel: channel}
	j.size = entry.Count(ranges)
	j.Done = func() {
		// The worker of an ending broker gives its jobs up, so nothing that waits for them may go on. The gateway
		// that rejected the messages still holds them, and asks the next leader. The same holds if the loop has ended.
		if g.config.IsEnding != nil && g.config.IsEnding() {
			return
		}
		g.loop.Call(func() { g.deadLettered(j) })
	}
	l := g.deadLettering.queues[q]
	if l == nil {
		l = &deadLetterJobs{queue: q, stream: base.RandomID()}
		g.deadLettering.queues[q] = l
	}
	l.jobs = append(l.jobs, j)
	g.deadLettering.due = append(g.deadLettering.due, l)
	return j
}

// inheritDeadLettering creates a new leader's first jobs from the deaths that earlier leaders
// logged.
func (g *Group) inheritDeadLettering() {
	g.deadLettering.queues = make(map[entry.QueueID]*deadLetterJobs)
	g.deadLettering.unregistered = make(map[entry.QueueID]*topology.Queue)
	for _, run := range g.dispatcher.InheritDead() {
		g.deadLetter(run.Queue, run.Cause, 0, run.Ranges).last = run.Last
		g.deadLettering.queues[run.Queue].last = run.Last
	}
}

// startDeadLettering logs the deaths of waiting jobs, and then hands the jobs to the worker.
func (g *Group) startDeadLettering() {
	// A broker that has just started may not have raised the format level yet.
	if len(g.deadLettering.due) == 0 || !g.config.DeadLetters.IsTopologyReady() {
		return
	}
	var jobs []*deadLetterJob
	var answers []answer
	ops := raftgroup.TakeOps()
	due := g.deadLettering.due
	g.deadLettering.due = nil
	for _, l := range due {
		lacks := g.config.Room.Lacks(g.sourceOf(l.queue))
		if l.mustHoldBack(lacks) {
			ops = l.holdBack(ops)
			answers, l.answers = append(answers, l.answers...), nil
		}
		for ; l.mayStartNext(lacks != figures.LacksNothing); l.started++ {
			if len(ops) >= raftgroup.MaxBatchBytes {
				g.handOverAfter(ops, jobs)
				ops, jobs = raftgroup.TakeOps(), nil
			}
			j := l.jobs[l.started]
			l.messages += j.size
			ops, jobs = l.appendDeaths(ops, j), append(jobs, j)
		}
	}
	g.handOverAfter(ops, jobs)
	if len(answers) > 0 {
		g.loop.After(func() { giveAnswers(answers) })
	}
}

// appendDeaths appends the op that has to be committed before a job's dead letters are published.
func (l *deadLetterJobs) appendDeaths(ops []byte, j *deadLetterJob) []byte {
	if j.last > 0 {
		return ops // These deaths are in the log already.
	}
	ops = queue.AppendDie(ops, j.Queue, j.Cause, l.stream, l.last+1, j.Ranges)
	l.last += j.size
	j.last = l.last
	return ops
}

// handOverAfter hands jobs to the worker once the ops are applied, if this broker is still the leader.
func (g *Group) handOverAfter(ops []byte, jobs []*deadLetterJob) {
	term := g.loop.Term()
	handOver := func() {
		for _, j := range jobs {
			if g.loop.Err() == nil && g.loop.Term() == term && !j.Cancelled() {
				g.config.DeadLetters.Take(j.Job)
			}
		}
	}
	if len(ops) == 0 {
		raftgroup.GiveOps(ops)
		handOver()
		return
	}
	g.loop.SubmitInternal(&raftgroup.Submission{Ops: ops, OnApplied: []func(){handOver}})
}

// deadLettered finishes a job after the worker has processed it.
func (g *Group) deadLettered(j *deadLetterJob) {
	if j.Cancelled() {
		return
	}
	j.isHandled = true
	g.finishDeadLettering(j.Queue)
}

// remaining returns the messages of a job that are still in their queue, in the order of their deaths.
func (g *Group) remaining(j *deadLetterJob) (left []keptMessage) {
	for _, r := range j.Ranges {
		g.state.Each(j.Queue, r.First, func(m queue.Message) bool {
			if m.ID <= r.Last {
				left = append(left, keptMessage{m.ID, j.Cause})
			}
			return m.ID < r.Last
		})
	}
	return left
}

// finishDeadLettering finishes a queue's completed jobs, in order. The order matters because a
// repeated rejection waits only for the last job, although the rejected messages may be in an
// earlier job.
func (g *Group) finishDeadLettering(q entry.QueueID) {
	l := g.deadLettering.queues[q]
	for len(l.jobs) > 0 && l.jobs[0].isHandled {
		j := l.jobs[0]
		l.jobs[0] = nil
		l.jobs, l.started, l.messages = l.jobs[1:], l.started-1, l.messages-j.size
		if j.isRetry {
			j.retried()
		} else {
			l.finished = j.last
			g.keepRemaining(l, j)
		}
		l.answerFor(j)
		if len(l.kept.messages) == 0 {
			l.settled = l.finished
		}
		j.runAfter()
	}
	if l.started < len(l.jobs) {
		g.deadLettering.due = append(g.deadLettering.due, l)
	}
	g.forgetDeadLettering(q)
}

// forgetDeadLettering drops the dead-lettering state of a queue that is deleted and has no jobs.
func (g *Group) forgetDeadLettering(q entry.QueueID) {
	if _, there := g.state.Queue(q); !there && !g.isDeadLettering(q) {
		delete(g.deadLettering.queues, q)
		delete(g.deadLettering.unregistered, q)
	}
}

// cancelDeadLettering cancels the group's jobs when this broker stops leading it.
func (g *Group) cancelDeadLettering() {
	for _, q := range g.deadLettering.busy() {
		for _, j := range g.deadLettering.jobsOf(q) {
			j.Cancel()
			j.runAfter()
		}
		giveAnswers(g.deadLettering.queues[q].answers)
	}
	g.deadLettering = deadLettering{}
}

// isDeadLettering reports whether a queue has unfinished jobs.
func (g *Group) isDeadLettering(q entry.QueueID) bool { return len(g.deadLettering.jobsOf(q)) > 0 }

// afterDeadLettering runs f once the queue's current jobs have finished. Deleting a queue waits for
// these jobs, so that the queue's rejected messages are not deleted with the queue.
func (g *Group) afterDeadLettering(q entry.QueueID, f func()) {
	if jobs := g.deadLettering.jobsOf(q); len(jobs) > 0 {
		j := jobs[len(jobs)-1]
		j.after = append(j.after, f)
		g.deadLettering.reconsider(q)
		return
	}
	f()
}

// AwaitDeadLetters waits until the currently dead messages are dead-lettered or wait for room, this broker
// no longer leads the group, or ctx ends. Safe from any goroutine.
func (g *Group) AwaitDeadLetters(ctx context.Context) {
	done := make(chan struct{})
	waits, _ := raftgroup.AskReadOnly(ctx, g.loop, func() bool {
		queues := g.deadLettering.busy()
		left := base.NewCountdown(len(queues), func() { close(done) })
		for _, q := range queues {
			g.deadLettering.answerLater(q, left.Done)
		}
		return len(queues) > 0
	})
	if waits {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// LastRecord implements deadletter.Source. Safe from any goroutine.
func (g *Group) LastRecord(ctx context.Context, q entry.QueueID) (*topology.Queue, bool) {
	type answer struct {
		record *topology.Queue
		there  bool
	}
	a, _ := raftgroup.Ask(ctx, g.loop, func() answer {
		_, there := g.state.Queue(q)
		return answer{g.deadLettering.unregistered[q], there}
	})
	return a.record, a.there
}

// Messages implements deadletter.Source. Safe from any goroutine.
func (g *Group) Messages(ctx context.Context, q entry.QueueID, ranges []entry.Range) ([]deadletter.Message, error) {
	return raftgroup.Ask(ctx, g.loop, func() (found []deadletter.Message) {
		var settled uint64
		if l := g.deadLettering.queues[q]; l != nil {
			settled = l.settled
		}
		found = make([]deadletter.Message, 0, entry.Count(ranges))
		for _, r := range ranges {
			for id := r.First; id <= r.Last; id++ {
				if m, ok := g.state.Message(q, id); ok {
					found = append(found, deadletter.Message{
						Message: m, Death: g.state.Death(q, id), Settled: settled, Annotations: g.state.Annotations(q, id),
					})
				}
			}
		}
		return found
	})
}
