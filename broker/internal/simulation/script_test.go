package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// incident is one fault of a run's script. The seed decides all of it before the run begins.
type incident struct {
	fault fault
	at    time.Duration // after the beginning of the storm
	// victim and peer are indexes of hosts that are switched on by then. They differ, unless there is only one.
	victim, peer int
	length       time.Duration
	details      uint64 // seeds the fault's other choices
	// ambush, unless it is nil, makes the fault wait for a step of a protocol.
	ambush *ambush
}

// scriptWriter draws the incidents of a plan.
type scriptWriter struct {
	plan
	random *rand.Rand
	joins  []time.Duration // when each joiner is switched on
}

// drawScript returns the plan's incidents in the order of their times. A plan with faults gets at least one.
func drawScript(seed uint64, p plan) (script []incident) {
	w := scriptWriter{plan: p, random: rand.New(rand.NewPCG(seed, 3))}
	for i := range p.joiners {
		share := p.storm / time.Duration(2*p.joiners)
		w.joins = append(w.joins, time.Duration(i)*share+between(w.random, 0, share))
		script = append(script, w.join(i)...)
	}
	for at := between(w.random, 0, min(p.gap, p.storm/2)); at < p.storm && len(p.faults) > 0; at += between(w.random, 0, p.gap) {
		if len(p.aims) == 0 || w.random.IntN(2) == 0 {
			script = append(script, w.incident(oneOf(w.random, p.faults...), at))
		} else {
			script = append(script, w.aimed(oneOf(w.random, p.aims...), at)...)
		}
	}
	slices.SortStableFunc(script, func(a, b incident) int { return int(a.at - b.at) })
	return script
}

func (w scriptWriter) incident(f fault, at time.Duration) incident {
	joined, _ := slices.BinarySearch(w.joins, at)
	hosts := w.random.Perm(w.founders + joined)
	return incident{fault: f, at: at, victim: hosts[0], peer: hosts[len(hosts)-1], length: drawLength(w.random), details: w.random.Uint64()}
}

// join returns a broker's join, and the faults that wait for its steps.
func (w scriptWriter) join(joiner int) []incident {
	join := w.incident(joining, w.joins[joiner])
	join.victim = w.founders + joiner
	script := []incident{join}
	if len(w.sudden()) > 0 {
		for range w.random.IntN(3) {
			script = append(script, w.ambushed(joinAim, join.at, 0))
		}
	}
	return script
}

// aimed returns a fault that waits for one of the aim's steps, behind the fault that causes them.
func (w scriptWriter) aimed(a aim, at time.Duration) []incident {
	if len(a.causes) == 0 {
		return []incident{w.ambushed(a, at, 0)}
	}
	cause := w.incident(named(faults, oneOf(w.random, a.causes...), faultName)[0], at)
	var opens time.Duration
	if a.followsAbsence {
		cause.length = between(w.random, 2*time.Second, 6*time.Second)
		opens = cause.length
	}
	return []incident{w.ambushed(a, at, opens), cause}
}

// ambushed returns a fault that begins to wait some time after its place in the script.
func (w scriptWriter) ambushed(a aim, at, opens time.Duration) incident {
	steps := a.steps
	if w.founders > 1 {
		steps = slices.Concat(steps, a.stepsOnWire)
	}
	i := w.incident(oneOf(w.random, w.sudden()...), at)
	i.ambush = &ambush{
		step: oneOf(w.random, steps...), hitsPeer: w.random.IntN(3) == 0, opens: opens,
		delay: between(w.random, 0, oneOf(w.random, 0, 0, w.roundTrip(), 4*w.roundTrip())),
	}
	return i
}

// drawLength returns how long a fault lasts. Some outlast the leases, and the 5 s of a suspended session.
func drawLength(random *rand.Rand) time.Duration {
	longest := oneOf(random, 200*time.Millisecond, 2*time.Second, 4*time.Second, 12*time.Second)
	return between(random, longest/4, longest)
}

func between(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.Int64N(int64((high-low)/time.Microsecond)+1))*time.Microsecond
}

func (i incident) String() string {
	text := fmt.Sprintf("%9.4f %s, b%d, b%d, %v", i.at.Seconds(), i.fault.name, i.victim+1, i.peer+1, i.length)
	if i.ambush != nil {
		text += fmt.Sprintf(", %v after %s", i.ambush.delay, i.ambush.step)
	}
	return text
}

func describeScript(script []incident) string {
	var b strings.Builder
	for _, i := range script {
		fmt.Fprintf(&b, "\n%19v", i)
	}
	return b.String()
}

// pace tells the publishers when the faults are due, if the storm begins now.
func (r *run) pace() stage.Pace {
	pace := stage.Pace{Lead: r.plan.roundTrip(), Stretch: r.plan.stretch}
	for _, i := range r.plan.script {
		pace.Faults = append(pace.Faults, r.World.Now()+i.at)
	}
	return pace
}

// playScript begins each incident at its time, and returns at the end of the storm.
func (r *run) playScript() error {
	began := time.Now()
	end := began.Add(r.plan.storm)
	for number, i := range r.plan.script {
		r.wait(max(time.Until(began.Add(i.at)), 0))
		if len(r.History.Failures()) > 0 {
			return errFailed
		}
		b := &blow{
			run: r, victim: r.hosts[i.victim], peer: r.hosts[i.peer], length: i.length,
			random: rand.New(rand.NewPCG(i.details, 0)), record: &r.played[number],
		}
		r.faulting.Go(func() {
			if i.ambush != nil {
				i.ambush.await(b, end)
			}
			i.fault.play(b)
		})
	}
	r.wait(max(time.Until(end), 0))
	return nil
}

// playedFaults returns what each incident of the script did first, or "" if it did nothing.
func (r *run) playedFaults() []string {
	lines := make([]string, len(r.played))
	for number := range r.played {
		if line := r.played[number].Load(); line != nil {
			lines[number] = *line
		}
	}
	return lines
}

// checkPlayed refuses a run that would pass only because nothing has happened in it.
func (r *run) checkPlayed() error {
	if len(r.plan.faults) > 0 && strings.Join(r.playedFaults(), "") == "" {
		return errors.New("the run has played none of its faults")
	}
	return nil
}
