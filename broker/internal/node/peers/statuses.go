package peers

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// StatusInterval is how often a broker announces its status again.
	StatusInterval = 5 * time.Second
	// AlarmInterval replaces StatusInterval during an alarm, and for a further 30 s (alarmMemory), so that one lost
	// announcement can't keep publishers blocked.
	AlarmInterval = time.Second
	alarmMemory   = 30 * time.Second
	// announceDelay is how long a broker waits before it announces a change in its connection and
	// channel counts, so that one announcement covers many changes.
	announceDelay = 10 * time.Millisecond
)

// Broker is what Statuses needs of the broker that it works for.
type Broker interface {
	// Ready reports whether the broker serves clients.
	Ready() bool
	// OnAlarm is called with the alarm that blocks publishers, or with NoAlarm to unblock them. It is
	// called only while the broker serves clients.
	OnAlarm(apitypes.Alarm)
	// Use returns the local connection and channel counts of vhosts and users that have limits.
	Use() map[topology.LimitOf]topology.Use
}

// Statuses owns the announced status of every broker, including this one. A status has the client
// addresses, the clocks, any memory or disk alarm, and the usage of those vhosts and users that have limits. As
// in RabbitMQ, one broker's alarm blocks publishers on all brokers, because their messages are
// copied to that broker's disk. The exception is a sick broker that sits out, and takes no entries.
type Statuses struct {
	base.Runtime
	layout              *placement.Layout
	peers               *Table
	lanes               *lanes.Lanes
	broker              Broker
	clock               *clustertime.Clock
	isOwnDiskNearlyFull func() bool
	sitsOut             func(name string) bool // see health.Monitor.SitsOut

	mu struct {
		sync.Mutex
		addresses map[string][]string                // URLs, by broker
		alarms    map[string]apitypes.Alarm          // by broker
		fullDisks map[string]bool                    // by broker: whether a disk with an alarm is nearly full
		uses      map[string]map[uint64]topology.Use // by broker, then by hash of the vhost or user
		announced time.Time                          // time of this broker's last periodic announcement
		alarmed   time.Time                          // when an alarm last began or ended
	}
	soon atomic.Bool // an announcement is scheduled
	// The mutex "blocking" is held during calls of OnAlarm. The field "blocked" holds the alarm that
	// was passed in the last call.
	blocking sync.Mutex
	blocked  apitypes.Alarm
}

// NewStatuses returns a Statuses without addresses and alarms. isDiskNearlyFull describes this broker, and may be nil.
func NewStatuses(
	runtime base.Runtime, layout *placement.Layout, peers *Table, lanes *lanes.Lanes, broker Broker,
	clock *clustertime.Clock, isDiskNearlyFull func() bool, sitsOut func(name string) bool,
) *Statuses {
	s := &Statuses{Runtime: runtime, layout: layout, peers: peers, lanes: lanes, broker: broker, clock: clock, isOwnDiskNearlyFull: isDiskNearlyFull, sitsOut: sitsOut}
	s.mu.addresses = make(map[string][]string)
	s.mu.alarms = make(map[string]apitypes.Alarm)
	s.mu.fullDisks = make(map[string]bool)
	s.mu.uses = make(map[string]map[uint64]topology.Use)
	return s
}

func (s *Statuses) get(name string) (addresses []string, alarm apitypes.Alarm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.addresses[name], s.mu.alarms[name]
}

func (s *Statuses) alarm(name string) apitypes.Alarm {
	_, alarm := s.get(name)
	return alarm
}

// setAlarm sets a broker's alarm and returns the previous one.
func (s *Statuses) setAlarm(name string, alarm apitypes.Alarm) (before apitypes.Alarm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before = s.mu.alarms[name]
	s.mu.alarms[name] = alarm
	if alarm != before {
		s.mu.alarmed = time.Now()
	}
	return before
}

func (s *Statuses) isDiskNearlyFull(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.fullDisks[name]
}

func (s *Statuses) setDiskNearlyFull(name string, is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.fullDisks[name] = is
}

// isDue reports whether it is time to announce this broker's status, and if so records the announcement. It allows
// half a tick of slack, so that a slightly early tick doesn't postpone the announcement.
func (s *Statuses) isDue(self string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	const slack = AlarmInterval / 2
	hasRecentAlarm := s.mu.alarms[self] != "" || now.Sub(s.mu.alarmed) <= alarmMemory
	if !hasRecentAlarm && now.Sub(s.mu.announced) < StatusInterval-slack {
		return false
	}
	s.mu.announced = now
	return true
}

// SetAddresses records the URLs at which clients reach a broker.
func (s *Statuses) SetAddresses(name string, addresses []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.addresses[name] = addresses
}

// SetOwnAddresses is like SetAddresses for this broker, and announces the change.
func (s *Statuses) SetOwnAddresses(addresses []string) {
	s.SetAddresses(s.layout.Self(), addresses)
	s.AnnounceToAll()
}

// PeerDown forgets the alarm and the usage of a broker that has become unreachable.
func (s *Statuses) PeerDown(name string) {
	s.setAlarm(name, "")
	s.setUses(name, nil)
}

// Tick announces this broker's status if that is due. Call it every AlarmInterval.
func (s *Statuses) Tick(now time.Time) {
	if s.isDue(s.layout.Self(), now) {
		s.AnnounceToAll()
	}
}

// Announce sends this broker's status to another broker.
func (s *Statuses) Announce(to string) { s.lanes.TellLatest(to, s.own) }

// own returns this broker's current status.
func (s *Statuses) own() peermsg.Status {
	addresses, alarm := s.get(s.layout.Self())
	clocks := s.clock.Reading()
	return peermsg.Status{
		Addresses: addresses, Alarm: string(alarm), Uses: s.usesHere(),
		Sent: clocks.Wall / int64(time.Millisecond), Era: clocks.Era, Time: clocks.Time, Guess: clocks.Guess,
		IsDiskNearlyFull: s.isOwnDiskNearlyFull != nil && s.isOwnDiskNearlyFull(),
	}
}

// AnnounceToAll sends this broker's status to all reachable brokers.
func (s *Statuses) AnnounceToAll() {
	for _, name := range s.peers.LivingOthers() {
		s.Announce(name)
	}
}

// Receive handles another broker's status announcement.
func (s *Statuses) Receive(from string, m peermsg.Status) {
	alarm := apitypes.Alarm(m.Alarm)
	if m.Sent != 0 && !s.peers.IsWiped(from) { // Another cluster has its own time.
		s.clock.Hear(from, clustertime.Reading{Wall: m.Sent * int64(time.Millisecond), Era: m.Era, Time: m.Time, Guess: m.Guess})
	}
	s.setUses(from, m.Uses)
	s.SetAddresses(from, m.Addresses)
	s.setDiskNearlyFull(from, m.IsDiskNearlyFull)
	if s.setAlarm(from, alarm) == alarm {
		return
	}
	blocks := alarm != apitypes.NoAlarm && !s.layout.IsStandby(from) && !s.sitsOut(from)
	s.Logger.Warn("another broker's alarm has changed", "broker", from, "reason", string(alarm), "publishers are blocked", blocks)
	s.ApplyAlarms()
}

// SetAlarm sets this broker's resource alarm and announces it to all brokers.
func (s *Statuses) SetAlarm(alarm apitypes.Alarm) {
	s.setAlarm(s.layout.Self(), alarm)
	s.AnnounceToAll()
	s.ApplyAlarms()
}

// ApplyAlarms blocks local publishers while this broker or another reachable member has an alarm. The alarm of a
// standby, or of a broker that sits out, blocks no other broker's publishers. ApplyAlarms blocks and unblocks nothing
// until this broker serves clients.
func (s *Statuses) ApplyAlarms() {
	// An alarm may have changed, so wake the goroutines that watch the cluster's state (Table.NextChange).
	defer s.peers.NoteChange()
	if !s.broker.Ready() {
		return
	}
	s.blocking.Lock()
	defer s.blocking.Unlock()
	alarm := s.alarm(s.layout.Self())
	for _, name := range s.peers.LivingOthers() {
		if alarm == apitypes.NoAlarm && !s.sitsOut(name) {
			alarm = s.alarm(name)
		}
	}
	if alarm != s.blocked {
		s.blocked = alarm
		s.broker.OnAlarm(alarm)
	}
}

// OwnAlarm returns this broker's alarm.
func (s *Statuses) OwnAlarm() apitypes.Alarm { return s.alarm(s.layout.Self()) }

// IsOnlyAlarmed reports whether this broker has an alarm, and no other has one unless it is sick. The alarm of a well
// broker blocks all publishers anyway.
func (s *Statuses) IsOnlyAlarmed(isSick func(name string) bool) bool {
	blocksAll := func(name string) bool { return s.alarm(name) != apitypes.NoAlarm && !isSick(name) }
	return s.OwnAlarm() != apitypes.NoAlarm && !slices.ContainsFunc(s.peers.LivingOthers(), blocksAll)
}
