// Package mqttsteward does the work that is due for MQTT sessions without a connection. Every broker runs a
// steward, also without an MQTT listener.
//
//	the steward of          does
//	the topology's leader   publishes wills, ends expired sessions, disconnects the sessions of lost brokers,
//	                        and deletes expired retained messages
//	any broker              disconnects the sessions that name it without having a holder there, as after a restart
//
// This file finds the sessions that are due, and tidy.go has the steps for one of them. end.go takes those steps
// for an operator. Safety doesn't depend on there being one leader: each step names the session's holder, as a
// connection's changes do.
package mqttsteward

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// sweepTime is the longest time between two looks at the sessions and the retained messages.
	sweepTime = time.Minute
	// tickTime is the longest time until the steward notices a change of the leader or of the reachable brokers.
	tickTime = time.Second
	// minRest is the shortest pause between two looks.
	minRest = 5 * time.Millisecond
	// maxTasks bounds the sessions on which the steward works at a time.
	maxTasks = 256

	never int64 = math.MaxInt64
)

// Store is this broker's replica of the topology, with MQTT's state. metadata.Store documents the methods.
type Store interface {
	mqttsessions.Store
	Record(ctx context.Context, ops []byte) error
	LeadingTerm() uint64
	Serving() []string
}

// Config configures a steward.
type Config struct {
	Broker   string // this broker's name
	Store    Store
	Sessions *mqttsessions.Registry
	Clock    *clustertime.Clock // may be nil
	// PublishWill is the method of mqttserver.Server, which owns the format of a will.
	PublishWill func(ctx context.Context, vhost string, held *mqttstate.Session) error
	// QueuesOfWill is such a method too. It returns the queues that would get a session's will.
	QueuesOfWill func(vhost string, session *mqttstate.Session) []*topology.Queue
	Room         *room.Gate // may be nil, and QueuesOfWill with it
	// Outage returns an error while this broker has no majority, or is stalled.
	Outage func() error
	Logger *slog.Logger
}

type steward struct {
	Config
	tasks   sync.WaitGroup
	slots   chan struct{} // has an element for each task
	working sync.Map      // has the holders of the sessions that have a task

	// Run's goroutine owns these fields.
	due     int64                // when to look again, in Unix milliseconds
	swept   time.Time            // when expired retained messages were last looked for
	serving []string             // the reachable brokers; nil unless this broker leads
	absent  map[string]time.Time // since when each holder's broker has been unreachable
}

// Run runs a broker's steward. It returns when ctx has ended, and all tasks with it.
func Run(ctx context.Context, config Config) {
	s := &steward{Config: config, slots: make(chan struct{}, maxTasks)}
	defer s.tasks.Wait()
	for {
		began := time.Now()
		tick := s.work(ctx, s.Clock.Now())
		rest := minRest + min(10*time.Since(began), time.Second) // A look takes O(sessions), and must not fill a CPU.
		if base.Sleep(ctx, rest) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-s.Sessions.Changed():
		case <-tick:
		}
	}
}

// work starts the tasks that are due. It returns the timer for the next call.
func (s *steward) work(ctx context.Context, now time.Time) <-chan time.Time {
	if s.Sessions.Usage() == (mqttstate.Usage{}) {
		return nil // A broker without sessions needs no timer.
	}
	if s.Outage() != nil { // Each task would fail.
		return time.After(tickTime)
	}
	serving := s.servingIfLeader()
	news := s.Sessions.TakeNews()
	hasNews := news.HolderFailed || (news.HolderReplaced && serving != nil)
	if hasNews || now.UnixMilli() >= s.due || !slices.Equal(serving, s.serving) {
		s.serving = serving
		s.lookAtSessions(ctx, now)
		s.sweepRetained(ctx, now)
	}
	return time.After(min(time.UnixMilli(s.due).Sub(s.Clock.Now()), tickTime))
}

func (s *steward) servingIfLeader() []string {
	if s.Store.LeadingTerm() == 0 {
		return nil
	}
	return append(s.Store.Serving(), s.Broker)
}

// lookAtSessions starts a task for each session that is due, and notes when the next one will be.
func (s *steward) lookAtSessions(ctx context.Context, now time.Time) {
	sessions := map[string][]*mqttstate.Session{}
	s.Store.View(func(t *topology.State) {
		for vhost, d := range t.MQTT().All() {
			sessions[vhost] = slices.Collect(d.Sessions())
		}
	})
	s.due = now.Add(sweepTime).UnixMilli()
	absent := map[string]time.Time{}
	willsWait := false
	for vhost, list := range sessions {
		for _, session := range list {
			due := s.dueOf(session, now, absent)
			if due <= now.UnixMilli() && s.publishesWill(session) {
				willsWait = willsWait || !s.admitsWill(ctx, vhost, session)
				if willsWait {
					due = now.Add(tickTime).UnixMilli()
				}
			}
			if due <= now.UnixMilli() {
				s.startTask(ctx, vhost, session)
			} else {
				s.due = min(s.due, due)
			}
		}
	}
	s.absent = absent
}

// publishesWill reports whether a new task for a session that is due would publish a will.
func (s *steward) publishesWill(session *mqttstate.Session) bool {
	_, hasTask := s.working.Load(session.ID)
	return !hasTask && session.Broker == "" && len(session.Will) > 0
}

// admitsWill reports whether the brokers have room for a will. Until then the will stays in its session, which has no
// holder, so that its client can return.
func (s *steward) admitsWill(ctx context.Context, vhost string, session *mqttstate.Session) bool {
	return s.Room == nil || s.Room.Admit(ctx, &room.Message{To: s.QueuesOfWill(vhost, session), NewSize: len(session.Will)})
}

// dueOf returns when this broker has to work on a session, in Unix milliseconds. It notes the brokers that are absent.
func (s *steward) dueOf(session *mqttstate.Session, now time.Time, absent map[string]time.Time) int64 {
	switch {
	case session.Broker == s.Broker && s.Sessions.IsRunning(session.ID):
		return never
	case session.Broker == s.Broker:
		return now.UnixMilli()
	case s.serving == nil: // The other cases are the leader's.
		return never
	case session.Broker == "" && len(session.Will) > 0:
		return mqttsessions.WillTimeOf(session, now.UnixMilli())
	case session.Broker == "":
		return mqttsessions.EndOf(session, now.UnixMilli())
	case slices.Contains(s.serving, session.Broker):
		return never
	}
	since := cmp.Or(s.absent[session.Broker], time.Now())
	absent[session.Broker] = since
	return now.Add(mqttsessions.LostTime - time.Since(since)).UnixMilli()
}

// startTask tidies a session in the background, unless a task does so already. It waits while maxTasks run.
func (s *steward) startTask(ctx context.Context, vhost string, session *mqttstate.Session) {
	publishesWill := s.publishesWill(session)
	_, hasTask := s.working.LoadOrStore(session.ID, nil)
	if hasTask {
		return
	}
	select {
	case s.slots <- struct{}{}:
	case <-ctx.Done():
		return
	}
	willArrived := func() {}
	if publishesWill {
		willArrived = s.Room.Underway(room.Source{})
	}
	s.tasks.Go(func() {
		defer willArrived()
		holder := s.Sessions.NewHolder()
		err := tidy(ctx, &s.Config, vhost, session, holder)
		if err != nil && base.Sleep(ctx, time.Second) == nil { // The pause spaces the attempts out.
			s.Logger.Warn("can't finish an MQTT session yet", "vhost", vhost, "client", session.Client, "err", err)
		}
		s.working.Delete(session.ID)
		<-s.slots
		s.Sessions.EndHolder(holder, err) // After an error, this causes the next look, and so it must come last.
	})
}

// sweepRetained lets the leader delete the expired retained messages, at most once in sweepTime.
func (s *steward) sweepRetained(ctx context.Context, now time.Time) {
	if s.serving == nil || now.Sub(s.swept) < sweepTime {
		return
	}
	s.swept = now
	retained := map[string]iter.Seq[*mqttstate.Retained]{}
	s.Store.View(func(t *topology.State) {
		for vhost, d := range t.MQTT().All() {
			retained[vhost] = d.Retained("#")
		}
	})
	var ops []byte
	for vhost, messages := range retained { // This takes O(messages), so it runs outside the lock.
		for m := range messages {
			if m.HasExpired(now.UnixMilli()) {
				ops = topology.AppendExpireRetained(ops, vhost, now.UnixMilli())
				break
			}
		}
	}
	if len(ops) > 0 {
		s.tasks.Go(func() { _ = s.Store.Record(ctx, ops) }) // The next sweep tries again.
	}
}
