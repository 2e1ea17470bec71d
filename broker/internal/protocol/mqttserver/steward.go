package mqttserver

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// lostTime is how long a broker may be unreachable before its clients count as disconnected.
	lostTime = 10 * time.Second
	// sweepTime is the longest time between two looks at the sessions and the retained messages.
	sweepTime = time.Minute
	// shortExpiry is the longest expiry, in seconds, that deletes a session's queues during a migration.
	shortExpiry = 10
	// maxTasks bounds the sessions on which the steward works at a time.
	maxTasks = 256
)

// steward does what is due for sessions without a connection. The broker that leads the topology publishes
// wills, ends expired sessions, and disconnects the sessions of lost brokers. Each broker disconnects those that
// name it as their holder without having a connection there, as after a restart.
type steward struct {
	wake    chan struct{}
	changed atomic.Bool // a session has lost its holder
	orphans atomic.Bool // this broker may be the holder of a session that it doesn't serve
	tasks   sync.WaitGroup
	working sync.Map // has the holders of the sessions that have a task

	// Server.Run owns these fields.
	due     int64                // when to look again, in Unix milliseconds
	cutOff  time.Time            // since when this broker has had no majority; zero while it has one
	freed   time.Time            // when freeMemory last looked at the clients
	swept   time.Time            // when expired retained messages were last looked for
	serving []string             // nil unless this broker leads
	absent  map[string]time.Time // since when each holder's broker has been unreachable
	slots   chan struct{}
}

func (t *steward) signal() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// endOf returns when a session ends, in Unix milliseconds, if its connection ends now at the latest.
func endOf(s *devices.Session, now int64) int64 {
	if s.Expiry == math.MaxUint32 {
		return math.MaxInt64
	}
	return min(cmp.Or(s.Left, now), now) + 1000*int64(s.Expiry)
}

// willTimeOf is like endOf, for the session's will.
func willTimeOf(s *devices.Session, now int64) int64 {
	return min(cmp.Or(s.Left, now), now) + 1000*int64(min(s.WillDelay, s.Expiry))
}

// Run is the steward's loop. It returns when ctx has ended, and all tasks and hubs with it.
func (s *Server) Run(ctx context.Context) {
	t := &s.steward
	defer t.tasks.Wait()
	t.slots = make(chan struct{}, maxTasks)
	for {
		began := time.Now()
		var tick <-chan time.Time // Without devices, the steward has no timer.
		if s.usage() == (devices.Usage{}) {
			t.cutOff = time.Time{}
		} else if err := s.CutOff(); err != nil { // Each task would fail.
			s.noteCutOff(began, err)
			tick = time.After(time.Second)
		} else {
			t.cutOff = time.Time{}
			s.freeMemory(began)
			s.look(ctx, began)
			tick = time.After(time.Duration(min(max(t.due-time.Now().UnixMilli(), 0), 1000)) * time.Millisecond)
		}
		if base.Sleep(ctx, pollTime+min(10*time.Since(began), time.Second)) != nil { // A look takes O(sessions).
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		case <-tick:
		}
	}
}

// noteCutOff disconnects this broker's clients when the other brokers count them as disconnected. A client
// that only subscribes would otherwise stay, and get nothing.
func (s *Server) noteCutOff(now time.Time, err error) {
	t := &s.steward
	if t.cutOff = cmp.Or(t.cutOff, now); now.Sub(t.cutOff) < lostTime {
		return
	}
	for _, c := range s.clients() {
		c.fail(mqtt.Errorf(mqtt.Unavailable, "%v", err))
	}
}

// freeMemory disconnects the stuck clients during a memory alarm. Their waiting messages could keep it on.
func (s *Server) freeMemory(now time.Time) {
	if t := &s.steward; s.Transport.Service.IsLowOnMemory() && now.Sub(t.freed) >= time.Second/2 {
		t.freed = now
		for _, c := range s.clients() {
			if c.sender.isStuck(now) {
				c.fail(errStuck)
			}
		}
	}
}

func (s *Server) clients() []*connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(s.mu.holders)), func(c *connection) bool { return c == nil })
}

// look starts the tasks that are due, if anything has changed that may have made one due.
func (s *Server) look(ctx context.Context, at time.Time) {
	t, now := &s.steward, at.UnixMilli()
	var serving []string
	if s.Store.LeadingTerm() != 0 {
		serving = append(s.Store.Serving(), s.Broker)
	}
	changed, orphans := t.changed.Swap(false) && serving != nil, t.orphans.Swap(false)
	if !changed && !orphans && now < t.due && slices.Equal(serving, t.serving) {
		return
	}
	t.serving, t.due = serving, now+sweepTime.Milliseconds()
	sessions, expired := map[string][]*devices.Session{}, []byte(nil)
	sweeps := serving != nil && at.Sub(t.swept) >= sweepTime
	s.Store.View(func(state *topology.State) {
		for vhost, d := range state.AllDevices() {
			sessions[vhost] = slices.Collect(d.Sessions())
			if sweeps && len(d.Expired(now)) > 0 {
				expired = topology.AppendExpireRetained(expired, vhost, now)
			}
		}
	})
	absent := map[string]time.Time{}
	for vhost, list := range sessions {
		for _, session := range list {
			if due := s.dueOf(session, at, absent); due <= now {
				s.startTask(ctx, vhost, session)
			} else {
				t.due = min(t.due, due)
			}
		}
	}
	t.absent = absent
	if sweeps {
		t.swept = at
	}
	if len(expired) > 0 {
		t.tasks.Go(func() { _ = s.Store.Record(ctx, expired) }) // The next sweep tries again.
	}
}

// dueOf returns when this broker has to work on a session. It notes the brokers that are absent.
func (s *Server) dueOf(session *devices.Session, at time.Time, absent map[string]time.Time) int64 {
	t := &s.steward
	switch {
	case session.Broker == s.Broker:
		s.mu.Lock()
		defer s.mu.Unlock()
		if _, isServed := s.mu.holders[session.ID]; !isServed {
			return 0
		}
	case t.serving == nil:
	case session.Broker == "" && len(session.Will) > 0:
		return willTimeOf(session, at.UnixMilli())
	case session.Broker == "":
		return endOf(session, at.UnixMilli())
	case !slices.Contains(t.serving, session.Broker):
		absent[session.Broker] = cmp.Or(t.absent[session.Broker], at)
		return absent[session.Broker].Add(lostTime).UnixMilli()
	}
	return math.MaxInt64
}

func (s *Server) startTask(ctx context.Context, vhost string, session *devices.Session) {
	t := &s.steward
	if _, has := t.working.LoadOrStore(session.ID, nil); has {
		return
	}
	select {
	case t.slots <- struct{}{}:
	case <-ctx.Done():
		return
	}
	t.tasks.Go(func() {
		id := base.RandomID()
		s.setHolder(id, nil)
		err := s.tidy(ctx, vhost, session, id)
		if err != nil && base.Sleep(ctx, time.Second) == nil {
			s.Transport.Log.Warn("can't finish an MQTT session yet", "vhost", vhost, "client", session.Client, "err", err)
		}
		t.working.Delete(session.ID)
		<-t.slots
		s.forgetHolder(id, err)
	})
}

// tidy disconnects a session that has a holder. Otherwise it takes the session under the given id, publishes its
// will, and ends it if it has expired. A client that connects meanwhile wins.
func (s *Server) tidy(ctx context.Context, vhost string, old *devices.Session, id uint64) error {
	now := time.Now().UnixMilli()
	away := devices.Session{Client: old.Client, Holder: devices.Holder{ID: base.RandomID(), Expiry: old.Expiry, Left: cmp.Or(old.Left, now)}}
	change := devices.Change{IfHolder: old.ID, Parts: devices.HolderPart, Session: away}
	if old.Broker != "" {
		_, err := s.change(ctx, vhost, &change)
		return err
	}
	// Only these queues are deleted, even if the client has come back and has declared new ones by then.
	queues, ends := s.queuesOf(vhost, old.Client), endOf(old, now) <= now
	change.ID, change.Broker, change.Tidying = id, s.Broker, true
	if ends {
		change.Expiry, change.Parts = 0, change.Parts|devices.SubscriptionsPart
	}
	s.Store.View(func(t *topology.State) {
		if t.HasTwins() && old.Expiry > shortExpiry { // The device may have continued its session at the old broker.
			queues, change.Expiry = nil, old.Expiry // A second attempt must keep the queues too. They have x-expires.
		}
	})
	taken, err := s.change(ctx, vhost, &change)
	if taken == nil {
		return err
	}
	if err := s.publishWill(ctx, vhost, taken); err != nil {
		return err
	}
	change = devices.Change{IfHolder: id, Parts: devices.HolderPart | devices.WillPart, Session: away}
	if ends {
		if len(taken.Will) > 0 && len(queues) > 0 { // If a queue can't be deleted yet, the will must not be repeated.
			_, _ = s.change(ctx, vhost, &devices.Change{IfHolder: id, Parts: devices.WillPart, Session: away})
		}
		if change.Parts, err = 0, s.discard(ctx, vhost, queues, old.SharedQueues()); err != nil {
			return err
		}
	}
	_, err = s.change(ctx, vhost, &change)
	return err
}
