package deadletter

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

func TestByDefaultATargetCanNotDropADeadLetter(t *testing.T) {
	free := &topology.Queue{Type: "classic"}
	full := &topology.Queue{Type: "classic", Arguments: amqp.Table{"x-max-length": int64(1), "x-overflow": "reject-publish"}}
	for name, row := range map[string]struct {
		targets []*topology.Queue
		keeps   bool
		rule    queue.LimitRule
	}{
		"no limit": {[]*topology.Queue{free}, false, queue.ExceedIfFull},
		"a limit":  {[]*topology.Queue{free, full}, true, queue.OverflowAsSet},
	} {
		keeps, rule := awaitTargets.keeps(row.targets), awaitTargets.ruleFor(row.targets, topology.LimitRuleLevel)
		if keeps != row.keeps || rule != row.rule {
			t.Errorf("%s: keeps is %v and the rule %d, want %v and %d", name, keeps, rule, row.keeps, row.rule)
		}
		if rule := awaitTargets.ruleFor(row.targets, topology.LimitRuleLevel-1); rule != queue.OverflowAsSet {
			t.Errorf("%s: a broker of the former release gets the rule %d, which it can't read", name, rule)
		}
	}
}
