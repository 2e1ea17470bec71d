package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// statusInterval is how often a broker announces its status again.
	statusInterval = 5 * time.Second
	// alarmInterval replaces statusInterval during an alarm, and until the duration alarmMemory has
	// passed after the alarm, so that one lost announcement can't keep publishers blocked.
	alarmInterval = time.Second
	alarmMemory   = 30 * time.Second
	// announceDelay is how long a broker waits before it announces a change in its connection and
	// channel counts, so that one announcement covers many changes.
	announceDelay = 10 * time.Millisecond
)

// statuses holds the announced status of every broker, including this one. A status has the client
// addresses, any memory or disk alarm, and the usage of those vhosts and users that have limits. As
// in RabbitMQ, one broker's alarm blocks publishers on all brokers, because their messages are
// copied to that broker's disk.
type statuses struct {
	mu struct {
		sync.Mutex
		addresses map[string][]string                // URLs, by broker
		alarms    map[string]apitypes.Alarm          // by broker
		fullDisks map[string]bool                    // by broker; counts only beside a disk alarm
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

func newStatuses(self string, addresses []string) *statuses {
	s := &statuses{}
	s.mu.addresses = map[string][]string{self: addresses}
	s.mu.alarms = make(map[string]apitypes.Alarm)
	s.mu.fullDisks = make(map[string]bool)
	s.mu.uses = make(map[string]map[uint64]topology.Use)
	return s
}

func (s *statuses) get(name string) (addresses []string, alarm apitypes.Alarm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.addresses[name], s.mu.alarms[name]
}

func (s *statuses) alarm(name string) apitypes.Alarm {
	_, alarm := s.get(name)
	return alarm
}

// setAlarm sets a broker's alarm and returns the previous one.
func (s *statuses) setAlarm(name string, alarm apitypes.Alarm) (before apitypes.Alarm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before = s.mu.alarms[name]
	s.mu.alarms[name] = alarm
	if alarm != before {
		s.mu.alarmed = time.Now()
	}
	return before
}

func (s *statuses) isDiskNearlyFull(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.fullDisks[name]
}

func (s *statuses) setDiskNearlyFull(name string, is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.fullDisks[name] = is
}

// isDue reports whether it is time to announce this broker's status. Called every alarmInterval.
func (s *statuses) isDue(self string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.alarms[self] == "" && now.Sub(s.mu.alarmed) > alarmMemory && now.Sub(s.mu.announced) < statusInterval-alarmInterval/2 {
		return false
	}
	s.mu.announced = now
	return true
}

func (s *statuses) setAddresses(name string, addresses []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.addresses[name] = addresses
}

// announceStatus sends this broker's status to another broker. The lock keeps announcements in
// order, because the receiver keeps the last one that arrives.
func (c *Cluster) announceStatus(to string) {
	announcing := &c.links.Get(to).announcing
	announcing.Lock()
	defer announcing.Unlock()
	addresses, alarm := c.statuses.get(c.Layout.self)
	status := gateway.NewStatus(addresses, string(alarm), time.Now().UnixMilli(), c.usesHere())
	if c.IsDiskNearlyFull != nil && c.IsDiskNearlyFull() {
		status.MarkDiskNearlyFull()
	}
	c.SendTo(to, gateway.ToGateway, status)
}

func (c *Cluster) announceStatusToAll() {
	for _, name := range c.others() {
		c.announceStatus(name)
	}
}

// receiveStatus handles another broker's status announcement.
func (c *Cluster) receiveStatus(from string, m *gateway.Message) {
	addresses, announced, sent, uses := m.Status()
	alarm := apitypes.Alarm(announced)
	c.compareClocks(from, sent)
	c.statuses.setUses(from, uses)
	c.statuses.setAddresses(from, addresses)
	c.statuses.setDiskNearlyFull(from, m.IsDiskNearlyFull())
	if c.statuses.setAlarm(from, alarm) == alarm {
		return
	}
	c.Logger.Warn("another broker's alarm has changed", "broker", from, "reason", string(alarm), "publishers are blocked", alarm != "" && !c.Layout.IsStandby(from))
	c.ApplyAlarms()
}

// SetAlarm sets this broker's resource alarm and announces it to all brokers.
func (c *Cluster) SetAlarm(alarm apitypes.Alarm) {
	c.statuses.setAlarm(c.Layout.self, alarm)
	c.announceStatusToAll()
	c.ApplyAlarms()
}

// ApplyAlarms blocks local publishers while this broker or a trusted peer has an alarm. It does
// nothing until the broker serves clients.
func (c *Cluster) ApplyAlarms() {
	defer c.changed.Notify()
	if !c.Broker.Ready() {
		return
	}
	c.statuses.blocking.Lock()
	defer c.statuses.blocking.Unlock()
	alarm := c.statuses.alarm(c.Layout.self)
	for _, name := range c.others() {
		if alarm == apitypes.NoAlarm {
			alarm = c.statuses.alarm(name)
		}
	}
	if alarm != c.statuses.blocked {
		c.statuses.blocked = alarm
		c.Broker.OnAlarm(alarm)
	}
}
