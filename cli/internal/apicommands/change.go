package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// changeTime is the default timeout of a cluster change, which may copy gigabytes.
	changeTime = 24 * time.Hour
	// changePoll is the interval at which the change's progress is polled.
	changePoll = 500 * time.Millisecond
	// hearTime is how long a broker may take to learn of a change that another broker has accepted.
	hearTime = 5 * time.Second
	// explainTime is how long a change must stay blocked for the same reason before the command prints
	// that reason.
	explainTime = 2 * time.Second
)

// clusterChange is an operator's request to change a running cluster. The brokers continue the
// change even if the command exits.
type clusterChange struct {
	path   string // the path below /api/cluster/
	body   any
	answer any    // takes the response; may be nil
	what   string // describes the change, such as "b3 is being drained"
	undo   string // the command that reverts the change, if any
	// left is a function that describes the remaining work, or returns "" when the change is done.
	// It returns an error if the change can't finish.
	left func(*apitypes.Cluster) (string, error)
	// The field leaves holds the name of the broker that the change shuts down, if any. That broker
	// can't report the progress.
	leaves string
}

// errOvertaken is returned for a change that a later one has undone or replaced.
var errOvertaken = errors.New("a later change has overtaken this one")

// errLeaves is returned when the broker that responds is the one being removed.
var errLeaves = errors.New("it stops when it is removed, so it can't report the result")

// ask calls fn for the first broker that responds, will not be shut down by this change, and is not
// partitioned from the other brokers.
func (o *clusterChange) ask(c *cli.Context, fn func(context.Context, *api.Client, *apitypes.Cluster) error) error {
	return api.WithTimeout(c, api.DefaultTimeout, func(ctx context.Context, a *api.Client) error {
		v := &apitypes.Cluster{}
		if err := a.Get(ctx, "cluster", v); err != nil {
			return err
		}
		if v.Name == o.leaves {
			return exit.Errorf(exit.Connect, "name another broker with --url", "%s is at %s: %w", o.leaves, a.Host(), errLeaves)
		}
		if isPartitioned(v) && len(brokerurl.InUse(c).Addresses) > 1 {
			return exit.Errorf(exit.Timeout, "start the brokers that are down", "%s: %w", v.Name, api.ErrCutOff)
		}
		return fn(ctx, a, v)
	})
}

// isPartitioned reports whether the queried broker is isolated, so that it can't make or observe a
// change.
func isPartitioned(v *apitypes.Cluster) bool {
	return !hasMajority(v) && slices.ContainsFunc(v.Groups, func(g apitypes.ClusterGroup) bool { return g.Kind == "topology" && g.Leader == "" })
}

// do requests the change and waits until it is done. It returns the latest state of the cluster.
func (o *clusterChange) do(c *cli.Context) (*apitypes.Cluster, error) {
	err := o.ask(c, func(ctx context.Context, a *api.Client, _ *apitypes.Cluster) error {
		return a.Do(ctx, http.MethodPost, "cluster/"+o.path, o.body, cmp.Or[any](o.answer, &json.RawMessage{}))
	})
	if errors.Is(err, context.Canceled) {
		return nil, exit.Errorf(exit.Interrupted, "mirrormq status shows whether the change has begun", "interrupted before a broker answered the request")
	}
	if err != nil {
		return nil, err
	}
	return o.await(c)
}

// await waits until the change is done. If the change is blocked for explainTime, await prints the
// reason once.
func (o *clusterChange) await(c *cli.Context) (*apitypes.Cluster, error) {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	var left atomic.Value
	left.Store(o.what)
	bar := ui.StartProgress(c.App.ErrWriter, !c.Bool("json"), func(time.Duration, int) string { return left.Load().(string) })
	defer bar.Stop()
	ticker := time.NewTicker(changePoll)
	defer ticker.Stop()
	ordered, begun := time.Now(), false
	reason, since, explained := "", ordered, false
	for answered := ordered; ; {
		var v *apitypes.Cluster
		err := o.ask(c, func(_ context.Context, _ *api.Client, seen *apitypes.Cluster) error {
			v = seen
			return nil
		})
		switch {
		case err == nil:
			answered = time.Now()
			text, err := o.left(v)
			if begun = begun || !errors.Is(err, errOvertaken); !begun && time.Since(ordered) < hearTime {
				text, err = o.what, nil
			}
			if err != nil || text == "" {
				return v, err
			}
			left.Store(text)
			if now := strings.Join(waits(v), "\n"); now != reason {
				reason, since, explained = now, answered, false
			} else if reason != "" && !explained && answered.Sub(since) >= explainTime && !c.Bool("json") {
				_, _ = fmt.Fprintln(bar.Beside(c.App.ErrWriter), reason)
				explained = true
			}
		case c.Context.Err() != nil:
		case time.Since(answered) > api.UnreachableTime:
			f := exit.Classify(err)
			return nil, exit.Guessf(f.Code, "see mirrormq status at another broker", "%s, and the brokers continue, but their progress is unknown: %w", o.what, f.Err)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			code, why := exit.Timeout, "not done in time"
			if c.Context.Err() != nil {
				code, why = exit.Interrupted, "interrupted"
			}
			hint := "mirrormq status shows the progress"
			if o.undo != "" {
				hint += "; to undo it: " + o.undo
			}
			return nil, exit.Errorf(code, hint, "%s; the brokers continue: %s", why, left.Load())
		}
	}
}

// brokerNamed returns the cluster's broker with the given name, or nil.
func brokerNamed(v *apitypes.Cluster, name string) *apitypes.Broker {
	i := slices.IndexFunc(v.Brokers, func(b apitypes.Broker) bool { return b.Name == name && b.Number > 0 })
	if i < 0 {
		return nil
	}
	return &v.Brokers[i]
}

// noSuchBroker rewords a not-found error to name the broker. It returns other errors unchanged.
func noSuchBroker(name string, err error) error {
	return exit.IfNotFound(err, "see mirrormq status for the list of brokers", "there is no broker %q", name)
}

// rebalancingLeft describes the queue groups that are moving between brokers, and counts the pending
// moves. It returns "" if there are none.
func rebalancingLeft(v *apitypes.Cluster) string {
	var parts []string
	for i := range v.Groups {
		g := &v.Groups[i]
		if g.Rebalance == nil {
			continue
		}
		from, to := strings.Join(g.Rebalance.From, " "), strings.Join(g.Rebalance.To, " ")
		switch {
		case from == "":
			parts = append(parts, fmt.Sprintf("group %d gets a replica on %s", g.ID, to))
		case to == "":
			parts = append(parts, fmt.Sprintf("group %d gives up its replica on %s", g.ID, from))
		default:
			parts = append(parts, fmt.Sprintf("group %d moves from %s to %s", g.ID, from, to))
		}
	}
	if v.RebalancesLeft > 0 {
		parts = append(parts, ui.Plural(v.RebalancesLeft, "move")+" left")
	}
	return strings.Join(parts, ", ")
}

// isDrained reports whether a draining broker may be stopped, because it has handed over as many
// leader roles and replicas as it can.
func isDrained(v *apitypes.Cluster, b *apitypes.Broker) bool {
	return b.State == "draining" && !b.Leaves && b.Replicas <= b.ReplicasAhead && b.MayStop
}

// describeChanges describes the cluster changes in progress, or returns "".
func describeChanges(v *apitypes.Cluster) string {
	var parts []string
	for i := range v.Brokers {
		switch b := &v.Brokers[i]; {
		case b.State == "joining":
			parts = append(parts, b.Name+" joins")
		case b.State != "draining":
		case b.Leaves:
			parts = append(parts, b.Name+" leaves")
		case isDrained(v, b) && !b.Running:
			parts = append(parts, b.Name+" is drained")
		case isDrained(v, b):
			parts = append(parts, b.Name+" is drained and may be stopped")
		default:
			parts = append(parts, b.Name+" is being drained")
		}
	}
	if moves := rebalancingLeft(v); moves != "" {
		parts = append(parts, moves)
	}
	if left := spreadingLeft(v); left != "" {
		parts = append(parts, left)
	}
	if n := v.QueuesRelocating; n > 0 {
		parts = append(parts, ui.Plural(n, "queue")+" on the way to another group")
	}
	return strings.Join(parts, ", ")
}

// leftOn describes the leadership and replicas that a broker must still hand over, or returns "".
func leftOn(v *apitypes.Cluster, b *apitypes.Broker) string {
	var parts []string
	if b.Leads > 0 {
		parts = append(parts, "leads "+ui.Plural(b.Leads, "group"))
	}
	if n := b.Replicas - b.ReplicasAhead; n > 0 {
		parts = append(parts, "has "+ui.Plural(n, "queue group")+" to give away")
	}
	if len(parts) == 0 {
		return ""
	}
	text := b.Name + " " + strings.Join(parts, " and ")
	if moves := rebalancingLeft(v); moves != "" {
		text += "; " + moves
	}
	return text
}
