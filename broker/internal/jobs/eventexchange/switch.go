package eventexchange

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Switch takes a broker's events, and passes them to an Exchange while it is on. It is safe for concurrent use.
type Switch struct {
	exchange func() *Exchange
	watch    func(bool)
	isOn     atomic.Bool
	alarm    apitypes.Alarm // owned by the caller of OnAlarm
}

// NewSwitch returns a switch that is off. It creates the exchange when it is first needed. It calls watch with each new
// state, because the topology describes its changes only on demand.
func NewSwitch(create func() *Exchange, watch func(isOn bool)) *Switch {
	return &Switch{exchange: sync.OnceValue(create), watch: watch}
}

// Set turns the events on or off. Calls must not overlap.
func (s *Switch) Set(on bool) {
	if on {
		s.exchange() // Create it here, and not under a lock of the first event's source.
	}
	s.isOn.Store(on)
	s.watch(on)
}

// IsOn reports whether events are published. A nil Switch is off.
func (s *Switch) IsOn() bool { return s != nil && s.isOn.Load() }

// Declare creates the exchange and its vhost, if events are on.
func (s *Switch) Declare(ctx context.Context) error {
	if !s.IsOn() {
		return nil
	}
	return s.exchange().Declare(ctx)
}

// Flush waits until the events so far are published, or ctx ends.
func (s *Switch) Flush(ctx context.Context) {
	if s.IsOn() {
		s.exchange().Publisher.Flush(ctx)
	}
}

// OnAlarm takes each new state of this broker's alarms. Only one goroutine may call it.
func (s *Switch) OnAlarm(now apitypes.Alarm) {
	if s.IsOn() {
		s.exchange().onAlarm(s.alarm, now)
	}
	s.alarm = now
}

// OnChanges and the following methods call the Exchange's method of the same name.
func (s *Switch) OnChanges(events []topology.Event) {
	if s.IsOn() {
		s.exchange().OnChanges(events)
	}
}

func (s *Switch) OnConnection(c apitypes.Connection, begins bool) {
	if s.IsOn() {
		s.exchange().OnConnection(c, begins)
	}
}

func (s *Switch) OnChannel(ch apitypes.Channel, begins bool) {
	if s.IsOn() {
		s.exchange().OnChannel(ch, begins)
	}
}

func (s *Switch) OnConsumer(c apitypes.Consumer, begins bool) {
	if s.IsOn() {
		s.exchange().OnConsumer(c, begins)
	}
}

func (s *Switch) OnLogin(given login.Credentials, id *login.Identity, err error) {
	if s.IsOn() {
		s.exchange().OnLogin(given, id, err)
	}
}

func (s *Switch) OnLink(l apitypes.Link, hasEnded bool) {
	if s.IsOn() {
		s.exchange().OnLink(l, hasEnded)
	}
}
