package deadletter

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/topology"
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
//
// The targets' length limits don't count here, because a policy can add one while the dead letter is on its way.
func (s strategy) keeps(targets []*topology.Queue) bool {
	if s != awaitTargets {
		return s == atLeastOnce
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
	return len(targets) > 0 && !passesOn
}
