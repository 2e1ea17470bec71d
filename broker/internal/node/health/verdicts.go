package health

import (
	"errors"
	"maps"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file stores the verdicts, and answers questions about them. While all brokers are well, an answer costs one
// atomic load.

func (m *Monitor) verdictOn(name string) verdict { return (*m.verdicts.Load())[name] }

// update changes the verdict on a broker. Unless only its figures have changed, it tells the broker and the operator.
func (m *Monitor) update(name string, change func(*verdict)) {
	before, after := m.store(name, change)
	isNewState := before.state != after.state || before.sitsOut != after.sitsOut
	if isNewState {
		m.logState(name, after)
	}
	if isNewState || before.hangs != after.hangs {
		m.config.Broker.OnHealth()
	}
	if before.sitsOut && !after.sitsOut && name != m.config.Self {
		m.config.Broker.OnReturn(name)
	}
}

func (m *Monitor) store(name string, change func(*verdict)) (before, after verdict) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before = m.verdictOn(name)
	after = before
	change(&after)
	if after == before {
		return before, after
	}
	all := maps.Clone(*m.verdicts.Load())
	if after == (verdict{}) {
		delete(all, name)
	} else {
		base.Put(&all, name, after)
	}
	m.verdicts.Store(&all)
	return before, after
}

func (m *Monitor) logState(name string, v verdict) {
	logger := m.config.Logger.With("broker", name)
	if v.state != apitypes.Well {
		logger = logger.With("cause", causes[v.finding.figure], "why", v.health().Why(), "takes entries", !v.sitsOut)
	}
	switch v.state {
	case apitypes.Sick:
		logger.Warn("a broker is sick: it hands its groups over, and changes don't wait for it")
	case apitypes.Stalled:
		logger.Error("a broker is stalled: it is not ready for clients")
	case apitypes.Recovering:
		logger.Info("a broker recovers: it leads again once it has stayed well")
	default:
		logger.Info("a broker no longer counts as sick")
	}
}

func (v verdict) health() *apitypes.Health {
	milliseconds := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	return &apitypes.Health{
		State: v.state, Cause: causes[v.finding.figure], SitsOut: v.sitsOut,
		Own: milliseconds(v.finding.own), Others: milliseconds(v.finding.others),
	}
}

// Of describes a broker's health, or returns nil if the broker is well or unreachable.
func (m *Monitor) Of(name string) *apitypes.Health {
	if v := m.verdictOn(name); v.state != apitypes.Well {
		return v.health()
	}
	return nil
}

// IsSick reports whether a broker should lead nothing. That holds in each state but Well.
func (m *Monitor) IsSick(name string) bool { return m.verdictOn(name).state != apitypes.Well }

// Sick returns the sorted names of the brokers whose figures are bad now. It leaves out those that recover.
func (m *Monitor) Sick() (names []string) {
	for name, v := range base.InKeyOrder(*m.verdicts.Load()) {
		if v.state != apitypes.Well && v.state != apitypes.Recovering {
			names = append(names, name)
		}
	}
	return names
}

// IsLate reports whether a broker is sick, or has a write that hangs. Changes of the topology don't wait for such a
// broker, so it must ask for them before it relies on its replica.
func (m *Monitor) IsLate(name string) bool { return m.verdictOn(name) != verdict{} }

// IsStalled reports whether a broker can't keep up at all. It should get no new clients, replicas or other work.
func (m *Monitor) IsStalled(name string) bool { return m.verdictOn(name).state == apitypes.Stalled }

// SitsOut reports whether a broker takes no entries, so that its alarm need not block the others' publishers.
func (m *Monitor) SitsOut(name string) bool { return m.verdictOn(name).sitsOut }

// Stall returns an error that names the cause if this broker is stalled, and otherwise nil.
func (m *Monitor) Stall() error {
	v := m.verdictOn(m.config.Self)
	if v.state != apitypes.Stalled {
		return nil
	}
	return apitypes.WithKind(apitypes.KindStalled, errors.New(v.health().Describe(m.config.Self)))
}

// StalledSince returns when another broker first reported its present stall, or false if it is not stalled.
func (m *Monitor) StalledSince(name string) (since time.Time, isStalled bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.mu.peers[name]; p != nil {
		since = p.stalled
	}
	return since, !since.IsZero()
}

// OthersCanServe reports whether a majority of the members are other brokers that report, and are not stalled. Only
// then would a client be better off elsewhere.
func (m *Monitor) OthersCanServe() bool {
	majority := len(m.config.Broker.Members())/2 + 1
	m.mu.Lock()
	defer m.mu.Unlock()
	able := 0
	for name := range m.mu.peers {
		if !m.IsStalled(name) {
			able++
		}
	}
	return able >= majority
}
