package bench

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/report"
)

func noWorseHelp() string {
	return "With --no-worse, this build must keep these bounds, as ratios to the other build:\n" + report.Bounds() + ".\n" +
		"A figure passes or fails once its confidence interval lies on one side of its bound. A\n" +
		"scenario gets more rounds until all its figures pass, or one fails. Once --max-rounds or\n" +
		"--time-limit ends the rounds, a figure also passes if its estimate meets the bound. The\n" +
		"rest are undecided, which doesn't fail the command. By default, these runs are short."
}

// prepareForJudging sets the defaults of --no-worse. Many short runs decide sooner than a few long ones, because
// most noise lies between runs, and the machine drifts less within a short round.
//
// Idle brokers get a longer warm-up: after about 6 s of rest, a broker releases memory once. A measurement that only
// sometimes included this moment varied by 20 %. The scenario "light" ends before it.
//
// A run in which a broker is killed keeps its length, because it must last until the kill.
func (s *Named) prepareForJudging(killsByFlag bool) {
	s.countsOutside = report.IsLight(s.Name)
	switch {
	case s.Connections > 0:
		s.WarmUp, s.Duration = 8*time.Second, 4*time.Second
	case s.Duration > 0 && s.KillAfter == 0 && !killsByFlag:
		s.WarmUp, s.Duration = time.Second, 3*time.Second
	}
}

// roundLimits says how many rounds each scenario gets. Those beyond the least are only for undecided figures.
type roundLimits struct{ least, most int }

// fewestJudgedRounds is the smallest value of --rounds that --no-worse accepts.
const fewestJudgedRounds = 5

func roundsOf(c *cli.Context, peers []Peer) (roundLimits, error) {
	least, most := c.Int("rounds"), c.Int("max-rounds")
	switch {
	case least < 1:
		return roundLimits{}, fmt.Errorf("bench: --rounds is %d, must be at least 1", least)
	case c.Duration("time-limit") < 0:
		return roundLimits{}, fmt.Errorf("bench: --time-limit is %v, must be at least 0", c.Duration("time-limit"))
	case !c.Bool("no-worse") && c.IsSet("max-rounds"):
		return roundLimits{}, errors.New("bench: --max-rounds needs --no-worse: use --rounds for a fixed number")
	case !c.Bool("no-worse"):
		return roundLimits{least, least}, nil
	case !slices.ContainsFunc(peers[1:], Peer.isBuild):
		return roundLimits{}, errors.New("bench: --no-worse needs another build to compare with: --against old=PATH")
	case !c.IsSet("rounds"):
		least = report.RoundsToPass
	case least < fewestJudgedRounds:
		return roundLimits{}, fmt.Errorf("bench: --no-worse needs at least %d rounds, not %d", fewestJudgedRounds, least)
	}
	if needed := max(least, report.RoundsToPass); c.IsSet("max-rounds") && most < needed {
		return roundLimits{}, fmt.Errorf("bench: --max-rounds is %d, must be at least %d", most, needed)
	}
	return roundLimits{least, max(least, most-most%2)}, nil // The verdicts use only an even number of rounds.
}

// needs returns the rule for another round of a scenario that begins now. The rule tells w which figures an added
// round is for.
func (l roundLimits) needs(peers []Peer, share timeLimit, w io.Writer) needsRound {
	began := time.Now()
	return func(c report.Comparison, done int) bool {
		if done < l.least || done >= l.most {
			return done < l.least
		}
		// Only pairs of rounds count. The time of a third round is the margin for a slow pair.
		if done%2 == 0 && !share.allows(3*time.Since(began)/time.Duration(done)) {
			return false
		}
		var open []string
		for _, i := range otherBuilds(peers) {
			open = append(open, c.Open(i)...)
		}
		if len(open) == 0 {
			return false
		}
		slices.Sort(open)
		// If w fails, the round's first report returns the error.
		fmt.Fprintf(w, "%s: round %d of at most %d, for %s\n", c.Scenario, done+1, l.most, strings.Join(slices.Compact(open), "; "))
		return true
	}
}

// otherBuilds returns the indexes of the builds that ours is judged against.
func otherBuilds(peers []Peer) (indexes []int) {
	for i, peer := range peers {
		if i > 0 && peer.isBuild() {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// judge checks in every scenario that our build is no worse than each other build. Its last lines name the figures
// that their intervals have not decided, and count all of them. The argument total is the number of scenarios that
// were asked for, which is higher than that of the comparisons if an error has ended the run.
func judge(w io.Writer, peers []Peer, finished []report.Comparison, total int) (worse error) {
	var summary strings.Builder
	counts := map[report.Outcome]int{}
	for _, c := range finished {
		for _, i := range otherBuilds(peers) {
			worse = errors.Join(worse, c.NoWorse(w, i))
			for _, v := range c.Verdicts(i) {
				counts[v.Outcome]++
				switch v.Outcome {
				case report.Likely:
					fmt.Fprintf(&summary, "likely: %s (%s): %s\n", c.Scenario, peers[i].Name(), v)
				case report.Undecided:
					fmt.Fprintf(&summary, "undecided: %s (%s): %s\n", c.Scenario, peers[i].Name(), v)
				case report.NotKnown:
					fmt.Fprintf(&summary, "not known: %s (%s): %s\n", c.Scenario, peers[i].Name(), v)
				}
			}
		}
	}
	overall := "no worse"
	switch {
	case counts[report.Failed]+counts[report.NotMeasured] > 0:
		overall = "WORSE"
	case len(finished) < total:
		overall = "INCOMPLETE"
	case counts[report.Undecided] > 0:
		overall = "UNDECIDED"
	}
	_, err := fmt.Fprintf(w, "\n%sverdict: %s (figures: %d passed, %d likely, %d failed, %d undecided, %d unknown)\n", &summary, overall,
		counts[report.Passed], counts[report.Likely], counts[report.Failed]+counts[report.NotMeasured], counts[report.Undecided], counts[report.NotKnown])
	return errors.Join(worse, err)
}
