package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
)

// errVerification is wrapped in Run's error when messages were lost, repeated, damaged or out of
// order. The report has the details.
var errVerification = errors.New("bench: the broker failed verification")

func confirmedOf(p *publisher) uint64   { return p.confirmed.Load() }
func unconfirmedOf(p *publisher) uint64 { return p.nacked.Load() + p.abandoned.Load() }
func settledOf(p *publisher) uint64     { return confirmedOf(p) + unconfirmedOf(p) }
func sentOf(p *publisher) uint64        { return p.sent.Load() }
func receivedOf(c *consumer) uint64     { return c.received.Load() }

// sum adds up a counter over the publishers or the consumers.
func sum[W any](workers []W, counter func(W) uint64) (total uint64) {
	for _, w := range workers {
		total += counter(w)
	}
	return total
}

// caughtUp reports whether the consumers have received the given number of messages, less the unconfirmed ones, or have
// received nothing for longer than Scenario.Drain. In the second case, run.verify reports the missing messages.
func (r *run) caughtUp(messages uint64) bool {
	messages -= min(sum(r.publishers, unconfirmedOf), messages)
	if r.FanOut {
		messages *= uint64(r.queuesPerTopic())
	}
	return r.deliveryGap.exceeds(r.Drain) || len(r.consumers) == 0 || sum(r.consumers, receivedOf) >= messages
}

// catchUp waits until the consumers have received all confirmed messages, or deliveries have stopped. Their count alone
// doesn't tell, because it includes redeliveries and unconfirmed messages. It only saves most of the exact checks.
func (r *run) catchUp(ctx context.Context) error {
	return until(ctx, func() bool {
		return r.caughtUp(sum(r.publishers, sentOf)) && (len(r.consumers) == 0 || r.deliveryGap.exceeds(r.Drain) || r.missing() == 0)
	})
}

// sent returns each publisher's number of messages.
func (r *run) sent() []uint64 {
	sent := make([]uint64, len(r.publishers))
	for i, p := range r.publishers {
		sent[i] = p.sent.Load()
	}
	return sent
}

// missing counts the messages that have not arrived, and were neither nacked nor abandoned.
func (r *run) missing() (count uint64) {
	sent := r.sent()
	for queue, seen := range r.ledgers() {
		count += seen.missing(r.sentTo(queue, sent))
	}
	return count
}

// until checks the condition every millisecond until it holds. It returns the cause of ctx if ctx
// ends first.
func until(ctx context.Context, done func() bool) error {
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for !done() {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// verify fills in the report's totals and problems.
// REQUIRES: all workers are closed.
func (r *run) verify(result *report.Report) {
	var consumersLost uint64
	result.Reconnects, consumersLost = r.lostConnections()
	for _, p := range r.publishers {
		result.Total += p.sent.Load()
		result.Nacked += p.nacked.Load()
		result.Unconfirmed += p.abandoned.Load()
	}
	result.Confirm = report.Summarize(r.confirmLatency.merged())
	result.EndToEnd = report.Summarize(r.deliveryLatency.merged())
	if result.Nacked > 0 {
		result.Problems = append(result.Problems, fmt.Sprintf("%d messages nacked", result.Nacked))
	}
	if r.gaveUp && r.KillAfter == 0 {
		result.Problems = append(result.Problems, fmt.Sprintf("no confirm came for %s, and %d messages have none", r.Drain, result.Unconfirmed))
	}
	if r.Consumers == 0 {
		return
	}
	sent := r.sent()
	for queue, seen := range r.ledgers() {
		if consumersLost > 0 { // The acks that were on their way are lost too.
			seen.counts.repeated = 0
		}
		if consumersLost > 0 || (result.Reconnects > 0 && (r.Consumers > 1 || result.Unconfirmed > 0)) {
			seen.counts.unordered = 0 // A message that was on its way may arrive after its successors.
		}
		result.Redelivered += seen.counts.redelivered
		result.Lost += seen.missing(r.sentTo(queue, sent))
		result.Problems = append(result.Problems, seen.problems(r.sentTo(queue, sent))...)
	}
}

// ledgers merges the consumers' records of received messages into one ledger. If Scenario.FanOut is
// set, it returns one ledger per queue. The unconfirmed messages count as received.
func (r *run) ledgers() []*ledger {
	ledgers := []*ledger{newLedger(len(r.publishers), r.id)}
	for r.FanOut && len(ledgers) < r.Queues {
		ledgers = append(ledgers, newLedger(len(r.publishers), r.id))
	}
	for i, c := range r.consumers {
		c.addTo(ledgers[i%r.Queues%len(ledgers)])
	}
	for _, l := range ledgers {
		for _, p := range r.publishers {
			p.excuse(l)
		}
	}
	return ledgers
}

// fault returns errVerification with the report's problems, or nil if there are none.
func fault(r report.Report) error { return verificationError(r.Problems) }

func verificationError(problems []string) error {
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", errVerification, strings.Join(problems, "; "))
}
