package health

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// aloneInterval replaces the slot on a standalone broker, which only looks for a stall.
	aloneInterval = time.Second
	// sitOutAfter is how long one write of a sick broker must have waited before the broker takes no more entries.
	sitOutAfter = 2 * time.Second
	// stallAfter is how long a write or a change must have waited, or the broker must have sat out, before it is stalled.
	stallAfter = 10 * time.Second
	// offBeat is half of the time between two hellos: see Run.
	offBeat = 50 * time.Millisecond
)

// Log tells whether the broker's disk hangs: see log.Log.Pending.
type Log interface {
	Pending() (since time.Time, slowest time.Duration, ok bool)
}

// Broker is the broker that a Monitor watches. Its methods must not block.
type Broker interface {
	// Members returns the brokers of the active site.
	Members() []string
	// Serves reports whether the broker has begun to serve clients. Until then it is expected to lag.
	Serves() bool
	// Applied returns the broker's index in the topology's log, and the highest index of a reachable broker.
	Applied() (own, newest uint64)
	// HasAlarm reports whether the broker has an alarm that no well broker has.
	HasAlarm() bool
	// NeedsBlocking reports whether the broker has an alarm that would get worse even without entries.
	NeedsBlocking() bool
	// Leads reports whether the broker leads a group.
	Leads() bool
	// IsSpare reports whether each of the broker's groups has a majority of well brokers.
	IsSpare() bool
	// OnHealth is called after the verdict on any broker has changed.
	OnHealth()
	// OnReturn is called when another broker has sat out, and takes entries again.
	OnReturn(name string)
	// ProbeDisk calls Syncs.Probe in the background.
	ProbeDisk()
	// SendReport sends a report to all other brokers, outside of a hello.
	SendReport()
}

// Config holds a Monitor's dependencies.
type Config struct {
	Self   string
	Log    Log
	Syncs  *Syncs
	Broker Broker
	// CPUTime returns the CPU time that the process has used so far. It is nil if that is unknown.
	CPUTime func() time.Duration
	// Processors is how many processors the process may use.
	Processors int
	Logger     *slog.Logger
}

// Monitor owns this broker's measurements, and the verdicts on all brokers. It is safe for concurrent use.
type Monitor struct {
	config Config
	began  time.Time
	// verdicts holds the verdicts that differ from the zero value. The map is replaced under mu, and never changed.
	verdicts atomic.Pointer[map[string]verdict]
	// othersWrite is how long a write takes at the other brokers: see WriteBegan.
	othersWrite atomic.Int64

	// Only Check uses these fields.
	checked          time.Time
	syncs, lags, cpu series
	cpuUsed          time.Duration // the last result of Config.CPUTime
	write            writeWait
	change           changeWait
	satOut           time.Duration // how long the broker has sat out without a break
	judge            judge

	mu struct {
		sync.Mutex
		peers map[string]*peer
		own   figures // at referenceRank
	}
}

// peer is another broker that reports.
type peer struct {
	link
	figures figures
	write   time.Duration
	stalled time.Time // when it first reported its present stall, or zero
}

// New returns a monitor for which all brokers are well.
func New(c Config) *Monitor {
	m := &Monitor{config: c, began: time.Now()}
	m.checked = m.began
	m.verdicts.Store(new(map[string]verdict))
	m.mu.peers = make(map[string]*peer)
	return m
}

// Run calls Check until the context ends.
//
// A busy broker also sends one report in each slot halfway between two hellos. Hellos leave every 100 ms, and Linux
// gives a throttled process its share at the same interval. If each hello arrived within that share, the process would
// never seem slow.
func (m *Monitor) Run(ctx context.Context) {
	tick := pulse.New(slot)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		m.Check(time.Now())
		if len(m.config.Broker.Members()) <= 1 {
			tick.Next(aloneInterval)
			continue
		}
		tick.Next(slot)
		if isBusy := m.syncs.latest() > 0; isBusy && base.Sleep(ctx, offBeat) == nil {
			m.config.Broker.SendReport()
		}
	}
}

// Check ends a slot, and judges this broker. Only one goroutine may call it.
func (m *Monitor) Check(now time.Time) {
	m.measureLocally(now)
	majority := len(m.config.Broker.Members())/2 + 1
	own, others := m.endSlot(majority)
	if m.judge.state != apitypes.Well { // The loss of another broker cures nothing, so compare with those that are left.
		majority = min(majority, len(others))
	}
	allowed := marginsFor(m.cpu.worst(referenceRank), m.config.Processors)
	if f, isBad := compare(own, allowed, others, majority); isBad {
		m.judge.bad(now, f)
	} else {
		m.judge.good(now)
	}
	v := m.ownVerdict()
	m.update(m.config.Self, func(stored *verdict) {
		stored.state, stored.finding, stored.sitsOut = v.state, v.finding, v.sitsOut
	})
}

// measureLocally adds the slot's values for the disk, the lag and the CPU time.
func (m *Monitor) measureLocally(now time.Time) {
	step := now.Sub(m.checked)
	m.checked = now
	if m.config.CPUTime != nil {
		used := m.config.CPUTime()
		m.cpu.add(used - m.cpuUsed)
		m.cpuUsed = used
	}
	began, _, _ := m.config.Log.Pending()
	m.write.check(step, began)
	own, newest := m.config.Broker.Applied()
	if !m.config.Broker.Serves() {
		newest = own
	}
	m.change.check(step, own, newest)

	sync := m.config.Syncs.takeMean()
	if sync == 0 && !began.IsZero() {
		sync = now.Sub(began)
	}
	m.syncs.add(m.config.Syncs.takeMeanWrite() + sync)
	if m.SitsOut(m.config.Self) {
		m.satOut += min(step, maxStep)
		m.lags.add(0) // It lags by its own choice. If that counted, it would never recover.
		if began.IsZero() {
			m.config.Broker.ProbeDisk() // Without any syncs, it would seem to recover.
		}
	} else {
		m.satOut = 0
		m.lags.add(m.change.waited)
	}
}

// endSlot ends the slot of each link. It returns this broker's figures at ownRank, and the others' figures.
func (m *Monitor) endSlot(majority int) (own figures, others []figures) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var links []*link
	for _, p := range m.mu.peers {
		p.endSlot()
		links = append(links, &p.link)
		others = append(others, p.figures)
	}
	at := func(rank int) figures {
		// The broker itself is a part of the majority. A slow peer is not, so it spoils only its own figure.
		roundTrip, _ := nthBest(links, majority-1, func(l *link) time.Duration { return l.roundTrips.worst(rank) })
		return figures{network: roundTrip, disk: m.syncs.worst(rank), lag: m.lags.worst(rank)}
	}
	reference := at(referenceRank)
	if reference[disk] == 0 { // An idle disk keeps its last figure, or a busy one of the same kind would seem slow.
		reference[disk] = max(m.mu.own[disk], m.syncs.worst(1))
	}
	m.mu.own = reference
	return at(ownRank), others
}

// ownVerdict adds the stall and the sitting out to the judge's state.
func (m *Monitor) ownVerdict() verdict {
	var v verdict
	if m.judge.state != apitypes.Well {
		v.state, v.finding = m.judge.state, m.judge.finding
		v.sitsOut = m.shouldSitOut()
	}
	switch {
	case m.write.waited >= stallAfter:
		v.state, v.finding = apitypes.Stalled, finding{disk, m.write.waited, m.usualWrite()}
	case m.change.waited >= stallAfter:
		v.state, v.finding = apitypes.Stalled, finding{lag, m.change.waited, 0}
	case v.sitsOut && m.satOut >= stallAfter: // Its workers would take requests, and their answers would be blocked.
		v.state = apitypes.Stalled
	}
	return v
}

// shouldSitOut reports whether this sick broker should take no entries.
func (m *Monitor) shouldSitOut() bool {
	b := m.config.Broker
	switch {
	case !b.IsSpare(), b.NeedsBlocking():
		return false
	case m.write.waited >= sitOutAfter: // The others have replaced it as a leader, even if its loops don't know that.
		return true
	case m.judge.finding.figure == lag: // It needs its entries. Its alarm blocks the publishers, which lets it catch up.
		return false
	}
	return b.HasAlarm() && !b.Leads() // A handover needs the mirrors' answers.
}

// clock returns the time for a report. It goes on from the wall clock, so it differs from an earlier process's.
func (m *Monitor) clock(now time.Time) time.Duration {
	return time.Duration(m.began.UnixNano()) + now.Sub(m.began)
}

// AppendReport appends this broker's report, which is the same for all others.
func (m *Monitor) AppendReport(dst []byte, now time.Time) []byte {
	r := report{sent: m.clock(now)}
	if began, _, isPending := m.config.Log.Pending(); isPending {
		r.write = now.Sub(began)
	}
	isLate := m.hangs(now) || (m.verdictOn(m.config.Self).hangs && m.lacksChange())
	m.update(m.config.Self, func(v *verdict) { v.hangs = isLate })
	r.verdict = m.verdictOn(m.config.Self)

	m.mu.Lock()
	defer m.mu.Unlock()
	r.figures = m.mu.own
	r.echoes = make([]echo, 0, 4)
	for name, p := range m.mu.peers {
		e := p.echo(r.sent)
		e.to = name
		r.echoes = append(r.echoes, e)
	}
	return r.append(dst)
}

func (m *Monitor) lacksChange() bool {
	own, newest := m.config.Broker.Applied()
	return own < newest
}

// Receive handles the report that begins a datagram, and returns the datagram's rest. REQUIRES: HasReport.
//
// Errors: errReport.
func (m *Monitor) Receive(now time.Time, from string, datagram []byte) (rest []byte, err error) {
	r, rest, err := parseReport(datagram, m.config.Self)
	if err != nil {
		return nil, err
	}
	members := m.config.Broker.Members()
	if slices.Contains(members, from) && slices.Contains(members, m.config.Self) { // Standbys take no part.
		m.note(now, from, r)
		m.update(from, func(v *verdict) { *v = r.verdict })
	}
	return rest, nil
}

// note stores the measurements of another broker's report.
func (m *Monitor) note(now time.Time, from string, r report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.mu.peers[from]
	if p == nil {
		p = new(peer)
		m.mu.peers[from] = p
	}
	p.figures, p.write = r.figures, r.write
	p.receive(m.clock(now), r.sent)
	for _, e := range r.echoes {
		p.measure(m.clock(now), e)
	}
	switch {
	case r.verdict.state != apitypes.Stalled:
		p.stalled = time.Time{}
	case p.stalled.IsZero():
		p.stalled = now
	}
	m.noteOthersWrite()
}

// Forget drops the reports of a broker that has become unreachable.
func (m *Monitor) Forget(name string) {
	m.mu.Lock()
	delete(m.mu.peers, name)
	m.noteOthersWrite()
	m.mu.Unlock()
	m.update(name, func(v *verdict) { *v = verdict{} })
}
