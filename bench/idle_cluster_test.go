package bench

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// settlePerPair lengthens the warm-up. Each pair connects, and each founder's address is reported to all.
// That keeps 27 brokers on two cores busy for a minute.
const settlePerPair = 130 * time.Millisecond

var largestPeer = flag.Int("largest-peer", 9, "the most idle brokers of RabbitMQ to start")

// TestMeasureIdleClusters prints what a broker without clients costs in clusters of several sizes. It takes
// the flags -sizes, -against, -serve, -warm-up and -duration of TestMeasureScaleOut.
func TestMeasureIdleClusters(t *testing.T) {
	ctx, peers := peersToMeasure(t)
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\tbrokers\t% of a core\t÷ the first size\tthe busiest broker\tthread switches/s\tMiB\t")
	first := make(map[string]float64)
	for _, brokers := range *scaleBrokers {
		for _, peer := range peers {
			if !peer.isBuild() && brokers > *largestPeer {
				continue
			}
			cost, err := measureIdleCluster(ctx, t, peer, brokers)
			testsupport.Must(t, err)
			if first[peer.Name()] == 0 {
				first[peer.Name()] = cost.percent
			}
			fmt.Fprintf(w, "%s\t%d\t%.2f\t%.2f\t%.2f\t%.0f\t%.0f\t\n",
				peer.Name(), brokers, cost.percent, cost.percent/first[peer.Name()], cost.busiest, cost.switches, cost.mebibytes)
		}
	}
	w.Flush()
	t.Logf("the mean cost of an idle broker:\n%s", &table)
}

// idleCost holds the means over a cluster's brokers, and the percentage of a core of the busiest one.
type idleCost struct{ percent, switches, mebibytes, busiest float64 }

func measureIdleCluster(ctx context.Context, t *testing.T, peer Peer, brokers int) (cost idleCost, err error) {
	err = withCluster(ctx, peer.Program, serveConfig(peer), brokers, func(c *launch.Cluster) (err error) {
		defer c.Kill() // An orderly stop of many brokers takes long.
		t.Logf("%s, %d brokers: processes %v", peer.Name(), brokers, c.PIDs())
		cost, err = idleCostOf(ctx, c.PIDs())
		return err
	})
	return cost, err
}

func idleCostOf(ctx context.Context, pids []int) (cost idleCost, err error) {
	before, err := usageAfter(ctx, *scaleWarmUp+time.Duration(len(pids)*len(pids))*settlePerPair, pids)
	if err != nil {
		return cost, err
	}
	began := time.Now()
	after, err := usageAfter(ctx, *scaleDuration, pids)
	seconds, brokers := time.Since(began).Seconds(), float64(len(pids))
	for i, usage := range after {
		percent := 100 * (usage.CPU - before[i].CPU).Seconds() / seconds
		cost.percent += percent / brokers
		cost.busiest = max(cost.busiest, percent)
		cost.switches += float64(usage.Switches-before[i].Switches) / seconds / brokers
		cost.mebibytes += float64(usage.RSS) / (1 << 20) / brokers
	}
	return cost, err
}

// usageAfter waits, and then returns the usage of each process with its descendants.
func usageAfter(ctx context.Context, wait time.Duration, pids []int) (all []procstat.Usage, err error) {
	if err := base.Sleep(ctx, wait); err != nil {
		return nil, err
	}
	for _, pid := range pids {
		usage, err := procstat.Of(pid)
		if err != nil {
			return nil, err
		}
		all = append(all, usage)
	}
	return all, nil
}
