package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/bench/progress"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// quorums lists the ack quorums that are compared.
var quorums = []string{"leader", "majority", "all"}

const (
	// A slow mirror's process is stopped for slowStop, and then runs for slowRun. The stop is too short to count as a failure.
	slowStop, slowRun = 40 * time.Millisecond, 10 * time.Millisecond
	// killAt is when the leader is killed. killWatch is how long the run goes on. It exceeds the 5 s for which an election
	// may wait for the former leader.
	killAt, killWatch = 500 * time.Millisecond, 7 * time.Second
	// leaderPatience bounds the wait for a group's leader.
	leaderPatience = time.Minute
)

// quorumCase is one situation in which each quorum is measured.
type quorumCase struct{ name, what string }

var (
	fullSpeed    = quorumCase{report.FullSpeed, "The publishers send as fast as their windows allow"}
	atAnyBroker  = quorumCase{report.AtAnyBroker, "The publishers send at a fixed rate"}
	atLeader     = quorumCase{report.AtLeader, "The publishers send at a fixed rate, to the broker that leads the queue"}
	atMirror     = quorumCase{report.AtMirror, "The publishers send at a fixed rate, to a broker that mirrors the queue"}
	slowMirror   = quorumCase{report.SlowMirror, fmt.Sprintf("The publishers send to the leader, while a mirror is stopped for %s of every %s", slowStop, slowStop+slowRun)}
	killedLeader = quorumCase{report.KilledLeader, "The publishers send to the leader, which is killed (SIGKILL) and doesn't come back"}
)

// pricing measures the quorums, and collects the results.
type pricing struct {
	// scenario is the load. The case fullSpeed ignores its rate.
	scenario Scenario
	// log gets a line for each run.
	log io.Writer

	runs, done  int
	comparisons []report.Comparison
	broken      error // joins the verification failures that no quorum allows
}

// seated is a target whose brokers are known by name.
type seated struct {
	Target
	// urls maps each broker's name to its URL. It is nil if some broker can't be named or reached.
	urls map[string]string
	// processes maps the names to the brokers that the load generator has started.
	processes map[string]*launch.Broker
}

// onRunning measures a user's cluster, which gets no faults.
func (p *pricing) onRunning(ctx context.Context, target Target) error {
	if !target.isMirrorMQ() {
		return fmt.Errorf("bench: only MirrorMQ has ack quorums, but the broker at %s is %s", target.setup.Addresses[0], target.setup.Product)
	}
	setup := target.describe(ctx, "", "")
	if setup.Copies == 1 {
		return fmt.Errorf("bench: %s keeps one copy of a queue, so all quorums are the same: name a cluster, or start one with --brokers 3", setup.Addresses[0])
	}
	for _, name := range setup.Down {
		fmt.Fprintf(p.log, "bench: %s is down, so the quorum all confirms nothing for a queue with a replica there\n", name)
	}
	at := seated{Target: target, urls: target.urlsByName(ctx)}
	cases := []quorumCase{fullSpeed, atLeader, atMirror}
	if len(at.urls) < max(setup.Brokers-len(setup.Down), 2) {
		at.urls, cases = nil, []quorumCase{fullSpeed, atAnyBroker}
		fmt.Fprintln(p.log, "bench: the clients use any broker: to find the leader, bench needs each broker's own address, and the HTTP API")
	}
	p.runs = len(cases) * len(quorums)
	return p.compare(ctx, cases, func(play func(seated) error) error { return play(at) })
}

// onOwn starts clusters with each of the delays between their brokers. Each run with a fault gets a fresh cluster.
func (p *pricing) onOwn(ctx context.Context, peer Peer, dir string, brokers int, delays []time.Duration) error {
	healthy, faults := []quorumCase{fullSpeed, atLeader, atMirror}, []quorumCase{slowMirror, killedLeader}
	if stopSignal == nil {
		faults = faults[1:]
	}
	p.runs = len(delays) * (len(healthy) + len(faults)) * len(quorums)
	for _, delay := range delays {
		fmt.Fprintf(p.log, "bench: starting %d brokers, with a delay of %s between them\n", brokers, delay)
		fresh := func(play func(seated) error) error { return peer.withSeats(ctx, dir, brokers, delay, play) }
		err := fresh(func(at seated) error {
			return p.compare(ctx, healthy, func(play func(seated) error) error { return play(at) })
		})
		if err == nil {
			err = p.compare(ctx, faults, fresh)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withSeats starts a cluster, and runs the callback once the leaders have settled.
func (p Peer) withSeats(ctx context.Context, dir string, brokers int, delay time.Duration, do func(seated) error) error {
	return p.withBrokers(ctx, launch.Config{Dir: dir}, brokers, delay, func(c *launch.Cluster, target Target) error {
		at := seated{Target: target, urls: map[string]string{}, processes: map[string]*launch.Broker{}}
		at.spares, at.setup.Product = at.URLs, greet(ctx, at.URLs[0]).product
		for i, b := range c.Brokers {
			name := fmt.Sprint("b", i+1)
			at.urls[name], at.processes[name] = b.URL(), b
		}
		if err := awaitPreferredLeaders(ctx, at.api); err != nil {
			return err
		}
		if err := do(at); err != nil {
			return err
		}
		c.Kill() // An orderly stop would wait for brokers that are gone, and the data is not needed.
		return nil
	})
}

// awaitPreferredLeaders waits until a new cluster has agreed on its formats, and has spread its leaders.
func awaitPreferredLeaders(ctx context.Context, api API) error {
	return askUntil(ctx, "the groups' preferred leaders", func() bool {
		var c apitypes.Cluster
		isElsewhere := func(g apitypes.ClusterGroup) bool { return g.Kind == "queues" && g.Leader != g.Preferred }
		return api(ctx, "cluster", &c) == nil && c.FormatLevel > 0 && c.RebalancesLeft == 0 && !slices.ContainsFunc(c.Groups, isElsewhere)
	})
}

// askUntil asks the brokers for a condition until it holds.
func askUntil(ctx context.Context, awaited string, holds func() bool) error {
	for began := time.Now(); !holds(); {
		if time.Since(began) > leaderPatience {
			return fmt.Errorf("bench: still waiting for %s after %s", awaited, leaderPatience)
		}
		if base.Sleep(ctx, 50*time.Millisecond) != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// compare measures each quorum in each case. The function with provides the brokers for one run.
func (p *pricing) compare(ctx context.Context, cases []quorumCase, with func(play func(seated) error) error) error {
	for _, c := range cases {
		comparison := report.Comparison{Scenario: c.name, What: c.what, Names: quorums}
		for _, quorum := range quorums {
			p.done++
			task := fmt.Sprintf("%d of %d, %s, %s", p.done, p.runs, c.name, quorum)
			progress.Task(ctx, task)
			err := with(func(at seated) error {
				result, err := at.play(ctx, c, p.scenarioOf(c, quorum))
				comparison.Reports = append(comparison.Reports, []report.Report{result})
				return err
			})
			if err != nil {
				return fmt.Errorf("%s, %s: %w", c.name, quorum, err)
			}
			result := comparison.Reports[len(comparison.Reports)-1][0]
			if result.AckQuorum != quorum {
				return fmt.Errorf("bench: a queue that asks for the quorum %s gets %s: check the policies that match mirrormq-bench-*", quorum, result.AckQuorum)
			}
			fmt.Fprintf(p.log, "%s: %s\n", task, outcomeOf(result))
			if err := fault(result); err != nil && (c != killedLeader || quorum != "leader") {
				p.broken = errors.Join(p.broken, fmt.Errorf("%s, %s: %w", c.name, quorum, err))
			}
		}
		p.comparisons = append(p.comparisons, comparison)
	}
	return nil
}

// outcomeOf describes a run in a few words. A run without a confirm gets no rate, although its consumer may get messages.
func outcomeOf(r report.Report) string {
	if r.Confirmed == 0 && r.Confirm.Count == 0 {
		return "no confirm"
	}
	return fmt.Sprintf("%.0f msgs/s, confirm %s", r.Rate(), r.Confirm)
}

func (p *pricing) scenarioOf(c quorumCase, quorum string) Scenario {
	s := p.scenario
	s.Name, s.AckQuorum = c.name, quorum
	switch c {
	case fullSpeed:
		s.Rate = 0
	case killedLeader:
		s.KillAfter, s.Duration, s.Drain = killAt, killAt+killWatch, killWatch
	}
	return s
}

// play runs one case. The report lists its verification failures, which are no error here.
func (at seated) play(ctx context.Context, c quorumCase, s Scenario) (result report.Report, _ error) {
	r, err := newRun(s)
	if err != nil {
		return result, err
	}
	err = r.withQueues(ctx, at.Target, func() (err error) {
		if at.urls == nil {
			result, err = r.play(ctx, at.Target)
			return err
		}
		leader, mirrors, err := at.roles(ctx, r.queueName(0))
		if err != nil {
			return err
		}
		r.publishAt, r.consumeAt = at.urls[leader], at.urls[mirrors[0]]
		switch c {
		case atMirror:
			r.publishAt, r.consumeAt = r.consumeAt, r.publishAt
		case slowMirror:
			defer slowDown(at.processes[mirrors[len(mirrors)-1]].Signal)()
		}
		if result, err = r.play(ctx, at.Target); err == nil && c != killedLeader {
			q, unknown := at.askQueue(ctx, r.queueName(0))
			result.LeaderMoved = unknown == nil && q.Node != leader
		}
		return err
	})
	return result, err
}

// roles returns the names of a queue's leader and of its running mirrors, of which there is at least one.
func (at seated) roles(ctx context.Context, queue string) (leader string, mirrors []string, _ error) {
	err := askUntil(ctx, "the queue's leader and a mirror", func() bool {
		q, err := at.askQueue(ctx, queue)
		leader = q.Node
		mirrors = slices.DeleteFunc(q.Online, func(name string) bool { return name == leader || at.urls[name] == "" })
		return err == nil && at.urls[leader] != "" && len(mirrors) > 0
	})
	return leader, mirrors, err
}

// slowDown stops and continues a process in turn, until the returned function is called. The process then runs.
func slowDown(signal func(os.Signal) error) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var slowing sync.WaitGroup
	slowing.Go(func() {
		// A signal fails only if the process has exited, and a sleep only at the end.
		for ctx.Err() == nil {
			_ = signal(stopSignal)
			_ = base.Sleep(ctx, slowStop)
			_ = signal(continueSignal)
			_ = base.Sleep(ctx, slowRun)
		}
	})
	return func() {
		cancel()
		slowing.Wait()
	}
}

// urlsByName returns the URL of each broker that can be reached and named.
func (t Target) urlsByName(ctx context.Context) map[string]string {
	names := make([]string, len(t.spares))
	var asking sync.WaitGroup
	for i, url := range t.spares {
		asking.Go(func() {
			if name := t.nameAt(ctx, url); name == t.nameAt(ctx, url) { // A load balancer would lead to another broker.
				names[i] = name
			}
		})
	}
	asking.Wait()
	urls := map[string]string{}
	for i, name := range names {
		if name != "" && urls[name] == "" {
			urls[name] = t.spares[i]
		}
	}
	return urls
}

// nameAt returns the name of the broker at a URL, or "". AMQP doesn't tell it. But an exclusive queue lives at its
// connection's broker, which the HTTP API names, and ends with that connection.
func (t Target) nameAt(ctx context.Context, url string) string {
	conn, release, err := dial(ctx, url)
	if err != nil {
		return ""
	}
	defer release()
	ch, err := conn.Channel()
	if err != nil {
		return ""
	}
	name := fmt.Sprintf("mirrormq-bench-%x", rand.Uint64())
	if _, err := ch.QueueDeclare(name, false, false, true, false, nil); err != nil {
		return ""
	}
	q, _ := t.askQueue(ctx, name) // After an error, the name is empty.
	return q.Node
}
