package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/bench/progress"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// inDirectory creates a directory below dir, passes it to the callback, and then removes it. An
// empty dir means the system's temporary directory.
func inDirectory(dir string, do func(own string) error) error {
	own, err := os.MkdirTemp(dir, "mirrormq-bench-")
	if err != nil {
		return err
	}
	return errors.Join(do(own), os.RemoveAll(own))
}

// startTries is the number of attempts to start brokers. Another process may take a free port
// before a broker binds it.
const startTries = 3

// withCluster starts the given number of brokers in a new directory below c.Dir and runs the
// callback. It then stops the brokers and removes the directory, even after an error.
func withCluster(ctx context.Context, program launch.Program, c launch.Config, brokers int, do func(*launch.Cluster) error) error {
	for try := 1; ; try++ {
		started := false
		err := inDirectory(c.Dir, func(own string) error {
			config := c
			config.Dir, config.EndsWithParent = own, true
			startCtx, cancel := context.WithTimeout(ctx, 3*time.Minute)
			defer cancel()
			end := progress.Step(ctx, func() string { return "starting " + program.Name() })
			cluster, err := launch.StartCluster(startCtx, program, config, brokers)
			end()
			if err != nil {
				return err
			}
			started = true
			return useAndEnd(ctx, cluster, do)
		})
		if started || err == nil || ctx.Err() != nil || errors.Is(err, launch.ErrAbsent) || try == startTries {
			return err
		}
	}
}

// useAndEnd runs the callback and then stops the cluster. If the callback fails, useAndEnd kills
// the cluster instead.
func useAndEnd(ctx context.Context, cluster *launch.Cluster, do func(*launch.Cluster) error) error {
	if err := do(cluster); err != nil {
		tail := cluster.Tail(2048)
		cluster.Kill()
		if errors.Is(err, errVerification) || ctx.Err() != nil {
			return err
		}
		return fmt.Errorf("%w\nthe end of the output of %s:\n%s", err, cluster.Brokers[0].Program.Name(), tail)
	}
	return stop(ctx, cluster)
}

// Compare runs the scenario on each peer in turn, for the given number of rounds, and writes each
// report to w. Every run gets fresh brokers, unless the peer was already running. Every second
// round reverses the order of the peers (A B B A …), so that background load and gradual slowdown
// affect all peers equally.
//
// Verification failures appear in the reports. The first peer is the one under test, so its
// failures are also returned as an error at the end, except in a failover scenario.
func Compare(ctx context.Context, peers []Peer, dir string, scenario Named, rounds int, w io.Writer) (report.Comparison, error) {
	return compareWhile(ctx, peers, dir, scenario, func(_ report.Comparison, done int) bool { return done < rounds }, w)
}

// needsRound reports whether a comparison needs another round after the given number of them.
type needsRound func(c report.Comparison, done int) bool

// compareWhile is like Compare, but asks before each round whether it is needed.
func compareWhile(ctx context.Context, peers []Peer, dir string, scenario Named, needs needsRound, w io.Writer) (report.Comparison, error) {
	if err := filesFor(scenario.Publishers + scenario.Consumers + scenario.Connections); err != nil {
		return report.Comparison{}, err
	}
	comparison := report.Comparison{Scenario: scenario.Name, What: scenario.What, Reports: make([][]report.Report, len(peers))}
	if scenario.Patterns {
		took, err := fsyncTime(dir)
		if err != nil {
			return comparison, err
		}
		comparison.What += fmt.Sprintf("; one fsync takes %.2f ms", took.Seconds()*1000)
	}
	var broken error
	for round := 0; needs(comparison, round); round++ {
		for _, i := range turns(len(peers), round) {
			peer := peers[i]
			if !peer.supports(scenario.Scenario) {
				continue
			}
			progress.Task(ctx, fmt.Sprintf("%s, round %d, %s", scenario.Name, round+1, peer.Name()))
			err := peer.use(ctx, dir, scenario, func(target Target) error {
				result, err := Run(ctx, target, scenario.Scenario)
				if errors.Is(err, errVerification) {
					if i == 0 && scenario.KillAfter == 0 {
						broken = errors.Join(broken, fmt.Errorf("%s, %s: %w", peer.Name(), scenario.Name, err))
					}
				} else if err != nil {
					return err
				}
				comparison.Reports[i] = append(comparison.Reports[i], result)
				return result.Write(w)
			})
			if err != nil {
				return comparison, fmt.Errorf("%s, %s: %w", peer.Name(), scenario.Name, err)
			}
		}
	}
	return comparison, broken
}

// turns returns the order of the peers in a round. Rounds count from 0.
func turns(peers, round int) []int {
	order := make([]int, peers)
	for i := range order {
		order[i] = i
	}
	if round%2 == 1 {
		slices.Reverse(order)
	}
	return order
}
