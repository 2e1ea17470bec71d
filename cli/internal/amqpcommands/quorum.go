package amqpcommands

import (
	"cmp"
	"regexp"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
)

const inMemoryWarning = "warning: --ack-quorum has no effect, because the queue is in one broker's memory"

// readAckQuorum returns the value of --ack-quorum, or "".
func readAckQuorum(c *cli.Context) (string, error) {
	if !c.IsSet("ack-quorum") {
		return "", nil
	}
	quorum, isValid := fieldvalue.AckQuorum(cmdline.Keyword(c, "ack-quorum"))
	if !isValid {
		return "", exit.Usagef("--ack-quorum %q: use leader, majority, all or a number of replicas", c.String("ack-quorum"))
	}
	return quorum, nil
}

// disksOf returns the number of disks that a valid quorum needs.
func disksOf(quorum string, replicas int) int {
	switch quorum {
	case "leader":
		return 1
	case "majority":
		return replicas/2 + 1
	case "all":
		return replicas
	}
	n, _ := strconv.Atoi(quorum)
	return n
}

func isLeaderOnly(quorum string) bool { return quorum == "leader" || quorum == "1" }

// checkAckQuorum refuses an --ack-quorum below the queue's own, because the publishes would wait for the queue's.
// REQUIRES: the command has asked for its brokers.
func (p *publisher) checkAckQuorum(c *cli.Context, to destination) error {
	if p.quorum == "" {
		return nil
	}
	if to.isQueue {
		q := diagnose.Queue(c, cmp.Or(c.String("vhost"), "/"), to.key)
		if q != nil && q.InMemory {
			ui.Say(c, inMemoryWarning)
			return nil
		}
		if q != nil && q.AckQuorum != "" {
			if replicas := max(len(q.Members), 1); p.quorum == "all" || disksOf(q.AckQuorum, replicas) <= disksOf(p.quorum, replicas) {
				return nil
			}
			change := ui.CommandLine("policy set", p.vhost, []string{"NAME", "^" + regexp.QuoteMeta(to.key) + "$"}, "--ack-quorum", p.quorum)
			hint := cmp.Or(q.AckQuorumNote, "change the queue's quorum: "+change)
			return exit.Errorf(exit.Refused, hint, "queue %q has the ack quorum %s, which a publish can raise, but not lower", to.key, q.AckQuorum)
		}
	}
	if isLeaderOnly(p.quorum) {
		ui.Say(c, "warning: --ack-quorum can't lower a queue's quorum, so each queue's own applies")
	}
	return nil
}

// tellAckQuorum says where a queue that was declared with --ack-quorum waits for more than that, or for no disk.
// REQUIRES: the command has asked for its brokers.
func tellAckQuorum(c *cli.Context, vhost, queue string) {
	if selected := c.String("ack-quorum"); selected == "" || (selected == "all" && !c.Bool("transient")) {
		return
	}
	switch q := diagnose.Queue(c, vhost, queue); {
	case q == nil:
	case q.InMemory:
		ui.Say(c, inMemoryWarning)
	case q.AckQuorumNote != "":
		ui.Say(c, "the ack quorum is %s; %s", q.AckQuorum, q.AckQuorumNote)
	case q.Overrides["ack-quorum"] != nil:
		ui.Say(c, "the ack quorum is %s, by an override", q.AckQuorum)
	case q.Effective["ack-quorum"] != nil:
		ui.Say(c, "the ack quorum is %s, by a policy", q.AckQuorum)
	}
}
