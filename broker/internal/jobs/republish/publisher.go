// Package republish enqueues stored messages again: for moves, recent histories and restores. It batches
// the ops by group, submits them, and reports the result of each op.
//
// Relocations and dead letters don't use the package. A relocation keeps its messages' ids, and a dead
// letter may have to share its log entry with the removal of the original.
package republish

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// ErrMoved is returned if a queue has changed its group, and has therefore not got a message with a producer's
// sequence number. The job may add the message again, with the queue's present record.
var ErrMoved = errors.New("a target queue is moving to another group: try again")

// Config holds the settings of a Publisher.
type Config struct {
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	// Window bounds the submissions in flight. It must be at least 1.
	Window int
	// NoTimeout makes submissions wait for a leader until the context ends.
	NoTimeout bool
	// Drains leaves the submissions in flight when a context ends. The caller must then call Drain.
	Drains bool
	// Quorums, if set, makes a batch wait for the strongest ack quorum of its queues. A batch always waits for
	// at least a majority: no client would resend its messages, and an earlier confirm has no results.
	Quorums *queueargs.AckQuorums
}

// Publisher enqueues the messages of one job, in order within each group. It submits nothing after its
// first error. One goroutine owns it.
type Publisher struct {
	config   Config
	pending  map[entry.GroupID]*batch
	inFlight map[*batch]bool
	answers  chan *batch // has room for the whole window, so that no group waits for the job
	err      error
}

// batch holds the ops for one group.
type batch struct {
	gateway.Submission
	to      *gateway.Client
	queues  map[entry.QueueID]bool // the queues that Quorum covers
	results []func(queue.OpResult) // one for each op
	outcome raftgroup.Outcome
}

func New(c Config) *Publisher {
	return &Publisher{config: c, pending: make(map[entry.GroupID]*batch), inFlight: make(map[*batch]bool), answers: make(chan *batch, c.Window)}
}

// Add adds one op for queues of one group, and returns the size of that group's batch in bytes. The
// function appendOp appends the op. A later call of Submit or Flush passes the op's result to onResult:
//
//   - queue.OK: the queues have stored the message, or have dropped it as a duplicate.
//   - queue.Full: at least one queue has refused the message.
//   - queue.NoQueue: the group has none of the queues.
//
// If the result stays unknown, Flush returns an error and onResult is not called. It may be nil.
func (p *Publisher) Add(to []*topology.Queue, appendOp func(ops []byte, to []entry.QueueID) []byte, onResult func(queue.OpResult)) int {
	b := p.pending[to[0].Group]
	if b == nil {
		b = &batch{queues: make(map[entry.QueueID]bool)}
		b.Ops, b.NoTimeout = raftgroup.TakeOps(), p.config.NoTimeout
		p.pending[to[0].Group] = b
	}
	ids := make([]entry.QueueID, len(to))
	for i, q := range to {
		ids[i] = q.ID
		if quorums := p.config.Quorums; quorums != nil && !b.queues[q.ID] {
			b.queues[q.ID], b.Quorum = true, quorums.Stronger(b.Quorum, quorums.OfQueue(q))
		}
	}
	b.Ops, b.results = appendOp(b.Ops, ids), append(b.results, onResult)
	return len(b.Ops)
}

// Pending returns the bytes of the ops that are not submitted yet.
func (p *Publisher) Pending() (size int) {
	for _, b := range p.pending {
		size += len(b.Ops)
	}
	return size
}

// Submit submits a group's batch as soon as the window has room. REQUIRES: the group has pending ops.
func (p *Publisher) Submit(ctx context.Context, group entry.GroupID) error {
	b := p.pending[group]
	delete(p.pending, group)
	if err := p.await(ctx, p.config.Window-1); err != nil {
		return err
	}
	if b.to = p.config.Gateways.Get(group); b.to == nil {
		p.err = fmt.Errorf("no gateway to group %d", group)
		return p.err
	}
	b.Done = func(o raftgroup.Outcome) {
		b.outcome = o.Clone()
		p.answers <- b
	}
	p.inFlight[b] = true
	b.to.Submit(&b.Submission)
	return nil
}

// Flush submits all batches. It waits for all submissions in flight, even if one has failed.
func (p *Publisher) Flush(ctx context.Context) error {
	for group := range base.InKeyOrder(p.pending) {
		if p.Submit(ctx, group) != nil {
			break
		}
	}
	return p.await(ctx, 0)
}

// Drain passes on the results of the submissions in flight, after the job has failed. It withdraws those
// that have no answer when ctx ends.
func (p *Publisher) Drain(ctx context.Context) {
	_ = p.await(ctx, 0) // The job has its error already.
	p.withdraw()
}

func (p *Publisher) withdraw() {
	for b := range p.inFlight {
		b.to.Withdraw(&b.Submission)
	}
	clear(p.inFlight)
}

// await handles answers until at most the given number of submissions is in flight. If ctx ends first,
// it withdraws the submissions, except with Config.Drains. Their current leaders may still apply them.
func (p *Publisher) await(ctx context.Context, most int) error {
	for len(p.inFlight) > most {
		select {
		case b := <-p.answers:
			delete(p.inFlight, b)
			if err := b.report(); err != nil {
				p.err = errors.Join(p.err, fmt.Errorf("group %d: %w", b.to.Group, err))
			}
		case <-ctx.Done():
			if !p.config.Drains {
				p.withdraw()
			}
			p.err = errors.Join(p.err, ctx.Err())
			return p.err
		}
	}
	return p.err
}

// report passes on the result of each op. The outcome omits the ops that have succeeded.
func (b *batch) report() (err error) {
	if b.outcome.Err != nil {
		return b.outcome.Err
	}
	failures := make(map[int]queue.OpResult, len(b.outcome.Ops))
	for _, r := range b.outcome.Ops {
		failures[r.Op] = r
	}
	for op, onResult := range b.results {
		result := failures[op]
		if b.outcome.Gone {
			result.Code = queue.NoQueue
		}
		if code := result.Code; code == queue.Relocating {
			err = ErrMoved
		} else if code != queue.OK && code != queue.Full && code != queue.NoQueue {
			err = fmt.Errorf("the result %q doesn't say whether a message was stored", code)
		} else if onResult != nil {
			onResult(result)
		}
	}
	return err
}
