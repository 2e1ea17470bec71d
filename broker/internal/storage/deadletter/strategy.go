package deadletter

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// strategy says in which cases a source keeps a dead message for a retry.
type strategy uint8

const (
	// awaitTargets is the default. The source keeps a message until all its targets have it, and drops one that has none.
	awaitTargets strategy = iota
	// atLeastOnce also keeps a message that has no target.
	atLeastOnce
	// atMostOnce keeps no message.
	atMostOnce
)

func strategyOf(q *topology.Queue) strategy {
	switch {
	case queueargs.DeadLettersAtLeastOnce(q):
		return atLeastOnce
	case q.Argument("x-dead-letter-strategy") == "at-most-once":
		return atMostOnce
	}
	return awaitTargets
}

// keeps reports whether the source keeps a message until the given queues have its dead letter.
func (s strategy) keeps(targets []*topology.Queue) bool {
	if s != awaitTargets {
		return s == atLeastOnce
	}
	if !slices.ContainsFunc(targets, hasLimit) { // See ruleFor.
		return false
	}
	passesOn := false
	for _, q := range targets {
		switch q.Argument("x-overflow") {
		case "reject-publish":
			return true
		case "reject-publish-dlx": // Such a queue asks to dead-letter what it has no room for.
			passesOn = true
		}
	}
	return !passesOn
}

// keepsWithoutTarget reports whether the source keeps a message although its strategy may not. A kept message had a target,
// or a strategy that waits for one. An unrelated policy can take either away, so only at-most-once gives the message up.
// A delay queue is the exception: its message would have ended with the target, had that got it at the publish.
func (s strategy) keepsWithoutTarget(source *topology.Queue, m *Message) bool {
	return m.IsKept && s != atMostOnce && !source.IsDelayQueue()
}

// ruleFor returns the limit rule of a dead letter. Targets without a length limit refuse nothing, so their source
// needn't wait for them, and one log entry can move the message. But a policy can add a limit while the dead letter is
// on its way. The rule makes that limit let it in.
func (s strategy) ruleFor(targets []*topology.Queue, formatLevel uint64) queue.LimitRule {
	if s != awaitTargets || formatLevel < topology.LimitRuleLevel || slices.ContainsFunc(targets, hasLimit) {
		return queue.OverflowAsSet
	}
	return queue.ExceedIfFull
}

func hasLimit(q *topology.Queue) bool {
	return q.Argument("x-max-length") != nil || q.Argument("x-max-length-bytes") != nil
}
