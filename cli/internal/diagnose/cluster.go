package diagnose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// majorityHint is the hint for a cluster that has lost its majority.
const majorityHint = "start the brokers that are down, or repair the network; if they are lost for good, see mirrormq recover --help"

// publishing lists the commands that an alarm blocks.
var publishing = []string{"publish", "retry", "restore"}

// OfCluster returns the state of the cluster that keeps the running command from its work, or nil.
// Every user learns of a lost majority; groups and alarms need the tag monitoring.
// REQUIRES: the command has asked for its brokers.
func OfCluster(c *cli.Context) *Cause {
	return ask(c.Context, brokerurl.InUse(c), func(ctx context.Context, a *api.Client) (*Cause, bool) {
		var unready *api.ProbeError
		var cause *Cause
		switch err := a.Probe(ctx, "/readyz"); {
		case err == nil:
		case !errors.As(err, &unready):
			return nil, false
		case unready.Status != http.StatusServiceUnavailable: // This is RabbitMQ.
			return nil, true
		case unready.Kind == apitypes.KindNoMajority:
			return &Cause{Text: unready.Reason, Hint: majorityHint}, true
		default:
			cause = &Cause{Text: a.Host() + " is not ready: " + unready.Reason, Hint: "see mirrormq status, and the broker's log"}
		}
		var v apitypes.Cluster
		if a.Get(ctx, "cluster", &v) != nil {
			return cause, true
		}
		if found := inView(&v, slices.Contains(publishing, c.Command.Name), func() bool { return queueRuns(ctx, c, a) }); found != nil {
			return found, true
		}
		return cause, true
	})
}

// inView finds a cause in a broker's view of its cluster. queueRuns reports whether the command's
// queue is known to have a leader.
func inView(v *apitypes.Cluster, publishes bool, queueRuns func() bool) *Cause {
	var down, alarms []string
	lowOnDisk := false
	for i := range v.Brokers {
		if b := &v.Brokers[i]; !b.Running {
			down = append(down, b.Name)
		} else if blocksPublishers(b, v.Name) {
			alarms = append(alarms, b.Alarm.At(b.Name))
			lowOnDisk = lowOnDisk || b.Alarm.Has(apitypes.DiskAlarm)
		}
	}
	if len(v.Brokers) > 1 && 2*len(down) >= len(v.Brokers) {
		return &Cause{Text: v.Name + " has no majority of the brokers: it can't reach " + strings.Join(down, ", "), Hint: majorityHint}
	}
	if cause := leaderless(v, down); cause != nil && !queueRuns() {
		return cause
	}
	if !publishes || len(alarms) == 0 {
		return nil
	}
	cause := &Cause{Text: "an alarm blocks publishers: " + strings.Join(alarms, ", ")}
	cause.Hint = "consume or purge queues, or raise --memory-high-watermark of mirrormq serve"
	if lowOnDisk {
		cause.Hint = "free disk space, consume or purge queues, or shorten the retention of streams; mirrormq status shows the limit"
	}
	return cause
}

// blocksPublishers reports whether b has an alarm that blocks the publishers of the named broker.
func blocksPublishers(b *apitypes.Broker, at string) bool {
	sitsOut := b.Health != nil && b.Health.SitsOut
	return b.Alarm != "" && (b.Name == at || !sitsOut)
}

// leaderless describes the groups that have no leader, or returns nil.
func leaderless(v *apitypes.Cluster, down []string) *Cause {
	var groups, needed []string
	for i := range v.Groups {
		if g := &v.Groups[i]; g.Leader == "" || slices.Contains(down, g.Leader) {
			groups = append(groups, fmt.Sprint(g.ID))
			needed = append(needed, g.Members...)
		}
	}
	if len(groups) == 0 {
		return nil
	}
	text := "group " + groups[0] + " has no leader"
	if len(groups) > 1 {
		text = "groups " + strings.Join(groups, ", ") + " have no leader"
	}
	if v.Lost != nil {
		return &Cause{Text: text, Hint: v.Lost.Advice}
	}
	away := strings.Join(slices.DeleteFunc(slices.Clone(down), func(name string) bool { return !slices.Contains(needed, name) }), ", ")
	if away == "" {
		return &Cause{Text: text, Hint: "the brokers are electing one; try again, or see mirrormq status"}
	}
	return &Cause{Text: text + ": " + v.Name + " can't reach " + away, Hint: "start " + away + "; the queues of other groups still work"}
}

// queueRuns reports whether the command names a queue, and that queue has a leader.
func queueRuns(ctx context.Context, c *cli.Context, a *api.Client) bool {
	if !strings.HasPrefix(c.Command.ArgsUsage, "QUEUE") || c.IsSet("exchange") || c.NArg() == 0 {
		return false
	}
	var q apitypes.Queue
	err := a.Get(ctx, api.QueuePath(cmp.Or(c.String("vhost"), "/"), c.Args().First()), &q)
	return err == nil && q.Node != "" && q.State == "running"
}
