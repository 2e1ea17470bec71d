package testcluster

import (
	"maps"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// story has one publisher at b1, and a consumer at b2.
type story struct {
	*Ledger
	publishing, consuming int32
}

func newStory() *story {
	s := &story{Ledger: newLedger(newTimeline(nil), 3)}
	s.publishing = s.connected(0)
	s.consuming = s.connected(1)
	s.publisher()
	s.pass(time.Second)
	return s
}

func (s *story) pass(d time.Duration) { s.timeline.start = s.timeline.start.Add(-d) }

func (s *story) confirmed() message {
	s.pass(10 * time.Millisecond)
	m := s.publish(0, s.publishing)
	s.confirm(m, true)
	return m
}

func (s *story) gets(connection int32, m message, redelivered bool) {
	s.pass(10 * time.Millisecond)
	s.deliver(connection, m.encode(16<<10), redelivered)
	s.pass(10 * time.Millisecond)
}

// Each story needs one excuse, a number of times. Each twist changes one fact, so that the ledger must complain.
var excuseStories = []struct {
	excuse *losses.Excuse
	times  int
	twists []string
	play   func(s *story, twist string)
}{
	{losses.ConsumerEnded, 1, []string{"no flag", "no flag, and another fault"}, func(s *story, twist string) {
		m := s.confirmed()
		s.gets(s.consuming, m, false)
		s.faulted(1)
		s.disconnected(s.consuming)
		if twist == "no flag, and another fault" {
			s.faulted(2)
		}
		s.gets(s.connected(2), m, twist == "")
	}},
	{losses.BrokerAbsent, 1, []string{"no flag", "long before"}, func(s *story, twist string) {
		s.faulted(1)
		if twist == "long before" {
			s.healed(1)
			s.pass(settleTime)
		}
		m := s.confirmed()
		s.gets(s.consuming, m, false)
		s.gets(s.connected(2), m, twist != "no flag")
	}},
	// The first delivery arrives last.
	{losses.BrokerAbsent, 1, []string{"neither has the flag", "only afterwards", "after a newer message", "a later connection"}, func(s *story, twist string) {
		m := s.confirmed()
		if twist != "only afterwards" {
			s.faulted(1)
		}
		s.gets(s.connected(2), m, twist != "neither has the flag")
		s.faulted(1)
		switch twist {
		case "after a newer message":
			s.gets(s.consuming, s.confirmed(), false)
		case "a later connection":
			s.consuming = s.connected(1)
		}
		s.gets(s.consuming, m, false)
	}},
	{losses.PausedWriter, 4, []string{"beyond 64 KiB"}, func(s *story, twist string) {
		messages := []message{s.confirmed(), s.confirmed(), s.confirmed(), s.confirmed()}
		if twist == "beyond 64 KiB" {
			messages = append(messages, s.confirmed())
		}
		s.faulted(1)
		s.standsStill(1)
		other := s.connected(2)
		for _, m := range messages {
			s.gets(other, m, true)
		}
		s.goesOn(1)
		s.healed(1)
		for _, m := range messages {
			s.gets(s.consuming, m, false)
		}
	}},
	{losses.StoredLate, 1, []string{"confirmed"}, func(s *story, twist string) {
		m := s.publish(0, s.publishing)
		if twist == "confirmed" {
			s.confirm(m, true)
		}
		s.faulted(0)
		s.disconnected(s.publishing)
		s.publishing = s.connected(0)
		s.gets(s.consuming, s.confirmed(), false)
		s.gets(s.consuming, m, false)
	}},
}

func TestEachExcuseCoversItsCaseAndNoOther(t *testing.T) {
	untested := newStory().Shares().Excused
	for i, c := range excuseStories {
		delete(untested, c.excuse)
		s := newStory()
		c.play(s, "")
		_, problems := s.Judge()
		if want := map[*losses.Excuse]int{c.excuse: c.times}; len(problems) > 0 || !maps.Equal(s.mu.shares.Excused, want) {
			t.Errorf("story %d: got the problems %q, and %v; want only the excuse %q", i, problems, s.Shares(), c.excuse.Name)
		}
		for _, twist := range c.twists {
			s := newStory()
			c.play(s, twist)
			if counts, problems := s.Judge(); counts.bad() != 1 || len(problems) == 0 {
				t.Errorf("story %d, %s, %s: got %v, want one broken promise", i, c.excuse.Name, twist, counts)
			}
		}
	}
	for e := range untested {
		t.Errorf("the excuse %q has no story", e.Name)
	}
}
