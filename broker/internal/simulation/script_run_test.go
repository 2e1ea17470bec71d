package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// smallPlan has one client, and no script yet.
func smallPlan(storm time.Duration, kinds ...fault) plan {
	return plan{
		founders: 3, groups: 2, publishTimeout: stage.ShortTimeout, syncTime: time.Millisecond, stretch: 4,
		gap: time.Second, storm: storm, troupes: []stage.Troupe{libraryTroupe}, faults: kinds,
	}
}

func TestASeedDrawsOneScriptWithFaults(t *testing.T) {
	scripts := map[string]bool{}
	for seed := uint64(1); seed <= 200; seed++ {
		p := drawPlan(seed)
		script := describeScript(p.script)
		if again := describeScript(drawPlan(seed).script); again != script {
			t.Fatalf("seed %d draws the script%s\nand then%s", seed, script, again)
		}
		if isQuiet := seed%quietEvery == 0; isQuiet != (script == "") {
			t.Errorf("seed %d has %d incidents, want none in exactly every %dth seed", seed, len(p.script), quietEvery)
		}
		if script != "" && scripts[script] {
			t.Errorf("seed %d has the script of an earlier seed", seed)
		}
		scripts[script] = true
	}
}

func TestTheSteadySeedsPlayEveryFaultAndAim(t *testing.T) {
	var scripts string
	var aimed []aim
	for _, seed := range steadySeeds {
		p := drawPlan(seed)
		scripts += describeScript(p.script)
		aimed = append(aimed, p.aims...)
	}
	for _, f := range append(slices.Clone(faults), joining) {
		if !strings.Contains(scripts, " "+f.name+",") {
			t.Errorf("no steady seed plays the fault %s, want one more seed in the list", f.name)
		}
	}
	for _, a := range aims {
		if !lists(joinNames(aimed, aimName), a.name) {
			t.Errorf("no steady seed has the aim %s, want one more seed in the list", a.name)
		}
	}
}

func TestASeedRepeatsItsFaults(t *testing.T) {
	p := smallPlan(4*time.Second, named(faults, "kill,power,pause,clock,slow-disk,cut-one-way,isolate,move,transfer", faultName)...)
	p.gap /= 2
	p.joiners = 1
	p.script = slices.DeleteFunc(drawScript(2, p), func(i incident) bool { return i.ambush != nil })
	first, second := play(t, 2, p).playedFaults(), play(t, 2, p).playedFaults()
	if len(first) < 10 || slices.Contains(first, "") {
		t.Errorf("the run has played %q, want all of at least ten faults", first)
	}
	if !slices.Equal(first, second) {
		t.Errorf("the seed has played\n%q, and then\n%q", first, second)
	}
}

func TestARunFailsIfItPlaysNoneOfItsFaults(t *testing.T) {
	p := smallPlan(time.Second, fault{name: "harmless", play: func(*blow) {}})
	p.script = drawScript(1, p)
	failures := perform(t, 1, p, (*run).play).History.Failures()
	if len(failures) != 1 || !strings.Contains(failures[0], "none of its faults") {
		t.Errorf("the run has the failures %q, want one about its faults", failures)
	}
}

// These steps are recognised on the wire, in a log, and on a disk. A change of those could blind the runs.
func TestAFaultHitsTheBrokerThatTakesItsStep(t *testing.T) {
	steps := []step{votesAsked, leaderElected, queueFrozen, moveFinished, checkpointWritten}
	victims := make([]string, len(steps))
	p := smallPlan(ambushPatience)
	p.stretch = 1
	for i, s := range steps {
		mark := fault{play: func(b *blow) { victims[i] = b.victim.Name }}
		p.script = append(p.script, incident{fault: mark, ambush: &ambush{step: s}})
	}
	p.script = append(p.script, incident{fault: fault{play: (*blow).stir}})
	history := play(t, 1, p).History.String()
	for i, s := range steps {
		if want := victims[i] + " takes the step: " + string(s); !strings.Contains(history, want) {
			t.Errorf("the history lacks %q", want)
		}
	}
}

// stir moves a queue to each group, and the leadership of one group to each broker.
func (b *blow) stir() {
	for group := range b.plan.groups {
		b.ask("move", stage.Object{"vhost": "/", "queue": b.Queues[0].Name, "group": group + 1})
	}
	for _, h := range b.hosts {
		b.ask("transfer", stage.Object{"group": 1, "to": h.Name})
	}
}
