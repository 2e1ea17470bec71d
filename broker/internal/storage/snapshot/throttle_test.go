package snapshot

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

const (
	mebibyte = 1 << 20
	diskRate = 1000 // MiB/s
	step     = 5 * time.Millisecond
)

// model is three brokers in virtual time. Broker 0 leads the only group that has clients.
type model struct {
	now     time.Time
	brokers []*Throttle
	meter   harmMeter

	senders   []int
	commits   float64       // the clients' rate in MiB/s
	interval  time.Duration // between two confirms
	usual     time.Duration // a confirm's time without a catch-up
	doublesAt float64       // the catch-up rate that doubles that time, in MiB/s
}

// modelLanes implements Leaders for one broker of a model.
type modelLanes struct {
	*model
	self int
}

func (l modelLanes) AnnounceCatchUp(left time.Duration) {
	for i, b := range l.brokers {
		if i != l.self {
			b.Announced(strconv.Itoa(l.self), left)
		}
	}
}

func (l modelLanes) Complain(to string, hold time.Duration) { l.brokers[to[0]-'0'].SlowDown(hold) }

// newModel returns a model whose clients have run for a second.
func newModel() *model {
	m := &model{now: time.Unix(1000, 0), commits: 0.1, interval: step, usual: time.Millisecond, doublesAt: 400}
	for i := range 3 {
		m.brokers = append(m.brokers, NewThrottle(func() time.Time { return m.now }, modelLanes{m, i}))
	}
	m.meter.throttle = m.brokers[0]
	m.play(time.Second)
	m.senders = []int{0}
	return m
}

// play returns the catch-up's rate in MiB/s, and how many times as long as usual the median confirm takes.
func (m *model) play(duration time.Duration) (rate, harm float64) {
	const piece = 0.25 // MiB
	var harms []float64
	var recent float64 // a moving average of the rate
	for passed := step; passed <= duration; passed += step {
		m.now = m.now.Add(step)
		sent := 0.0
		for _, i := range m.senders {
			for sent < diskRate*step.Seconds() && m.brokers[i].allows() {
				m.brokers[i].Sent(piece * mebibyte)
				sent += piece
			}
		}
		rate += sent / duration.Seconds()
		recent += (sent/step.Seconds() - recent) / 4
		factor := 1 + recent/m.doublesAt
		harms = append(harms, factor)
		if passed%m.interval == 0 {
			m.brokers[0].committed(int(m.commits * mebibyte * m.interval.Seconds()))
			m.meter.confirmed(time.Duration(factor * float64(m.usual)))
		}
	}
	slices.Sort(harms)
	return rate, harms[len(harms)/2]
}

func TestTheCatchUpRateFollowsTheHarm(t *testing.T) {
	for name, change := range map[string]func(*model){
		"the leader sends":                         func(*model) {},
		"another broker sends":                     func(m *model) { m.senders = []int{1} },
		"two senders begin in turn":                func(m *model) { m.play(time.Second); m.senders = []int{0, 1} },
		"a slow disk":                              func(m *model) { m.doublesAt = 80 },
		"few confirms":                             func(m *model) { m.interval = 50 * time.Millisecond },
		"the load rises":                           func(m *model) { m.usual *= 10 },
		"the load falls":                           func(m *model) { m.usual /= 10 },
		"a new leader":                             func(m *model) { m.meter = harmMeter{throttle: m.brokers[0]} },
		"harm begins after some time":              func(m *model) { m.doublesAt = 1e6; m.play(3 * runTime); m.doublesAt = 400 },
		"another broker sends, and the load falls": func(m *model) { m.senders = []int{1}; m.usual /= 10 },
	} {
		m := newModel()
		change(m)
		m.play(2 * runTime)
		want := 0.75 * (tolerance - 1) * m.doublesAt // Rests and swings cost a part of what the tolerance allows.
		if rate, harm := m.play(3 * runTime); rate < want || harm > 2 {
			t.Errorf("%s: %.0f MiB/s make confirms %.1f times as slow, want at least %.0f MiB/s and at most 2", name, rate, harm, want)
		}
	}
}

func TestACatchUpOutrunsTheClientsWhateverTheHarm(t *testing.T) {
	for commits, want := range map[float64]float64{0.1: 29, 100: 145} {
		m := newModel()
		m.commits = commits
		m.play(runTime)
		var rate float64
		for range 65 {
			m.brokers[0].SlowDown(time.Second)
			part, _ := m.play(rateWindow)
			rate += part / 65
		}
		if rate < want || rate > 2*want {
			t.Errorf("beside %v MiB/s and steady complaints, mirrors get %.0f MiB/s, want a little over %v", commits, rate, want)
		}
	}
}

func TestAHarmlessCatchUpRunsAtTheRateOfTheDisk(t *testing.T) {
	const share = 0.9
	for _, interval := range []time.Duration{step, time.Hour} {
		m := newModel()
		m.interval, m.doublesAt = interval, 1e6
		m.play(time.Second)
		if rate, _ := m.play(runTime + restTime); rate < share*diskRate {
			t.Errorf("with a confirm every %v, mirrors get %.0f MiB/s, want %.0f", interval, rate, share*diskRate)
		}
	}
}
