package ledger

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// excuseStory is a run that needs one excuse. Each of its twists changes one fact, so that the ledger must complain.
type excuseStory struct {
	excuse *losses.Excuse
	twists []string
	play   func(s *scene, twist string)
}

var excuseStories = []excuseStory{
	{losses.PublishedAgain, []string{"a third copy", "repeated only afterwards"}, func(s *scene, twist string) {
		m := s.promised(s.toQueue)
		if twist != "repeated only afterwards" {
			m.SentAgain()
		}
		s.take(s.queue, m, false).Acked()
		s.take(s.queue, m, false)
		if twist == "a third copy" {
			s.take(s.queue, m, false)
		}
		m.SentAgain()
	}},
	// ends_test.go has more twists of these two.
	{losses.ConsumerEnded, endTwists, func(s *scene, twist string) { repeatAfterHangUp(s, func(Delivery) {}, twist) }},
	{losses.AckMetEnd, endTwists, func(s *scene, twist string) { repeatAfterHangUp(s, Delivery.Acked, twist) }},
	{losses.BrokerAbsent, []string{"another broker", "long before", "only afterwards", "no flag"}, func(s *scene, twist string) {
		c := s.Consumer("c", s.queue, "b2")
		if twist == "long before" {
			s.Paused("b2", s.now)
			s.now += resumeTime + time.Second
		}
		m := s.promised(s.toQueue)
		c.Got(m.Body(), false)
		switch twist {
		case "", "no flag":
			s.Partitioned("b2", s.now)
		case "another broker":
			s.Partitioned("b1", s.now)
		}
		s.take(s.queue, m, twist != "no flag").Acked()
		s.Partitioned("b2", s.now)
		s.goesOn(c)
	}},
	// The first delivery arrives last, even after the stored ack of the second.
	{losses.BrokerAbsent, []string{"no cut", "after a newer message", "neither has the flag"}, func(s *scene, twist string) {
		m := s.promised(s.toQueue)
		c := s.Consumer("c", s.queue, "b2")
		if twist != "no cut" {
			s.Partitioned("b2", s.now+time.Second)
		}
		s.take(s.queue, m, twist != "neither has the flag").AckStored()
		if twist == "after a newer message" {
			s.goesOn(c)
		}
		c.Got(m.Body(), false).Acked()
		s.goesOn(c)
	}},
	// A late ack can't recall a delivery that is on its way.
	{losses.BrokerAbsent, []string{"a later consumer", "after a newer message", "no cut"}, func(s *scene, twist string) {
		m := s.promised(s.toQueue)
		c := s.Consumer("c", s.queue, "b2")
		first := s.take(s.queue, m, false)
		if twist != "no cut" {
			s.Partitioned("b1", s.now)
		}
		first.AckStored()
		switch twist {
		case "a later consumer":
			c = s.Consumer("c", s.queue, "b2")
		case "after a newer message":
			s.goesOn(c)
		}
		c.Got(m.Body(), true).Acked()
	}},
	{losses.PausedClock, []string{"only a cut", "a newer message", "after a newer message", "a later consumer", "acked before"}, pausedLeader},
	// A slow consumer of the new leader may read its delivery after the stale one.
	{losses.PausedClock, []string{"a later consumer", "after the stored ack", "the same consumer"}, func(s *scene, twist string) {
		m := s.promised(s.toQueue)
		s.Paused("b1", s.now+time.Second)
		c := s.Consumer("c", s.queue, "b2")
		stale := s.take(s.queue, m, false)
		switch twist {
		case "a later consumer":
			s.now += time.Second + wakeTime
			c = s.Consumer("c", s.queue, "b2")
		case "the same consumer":
			c = stale.arrival.consumer
		case "after the stored ack":
			stale.AckStored()
			c = s.Consumer("c", s.queue, "b2")
		}
		c.Got(m.Body(), false).Acked()
	}},
	{losses.InexactLink, linkTwists, func(s *scene, twist string) { repeatInLink(s, losses.InexactLink, twist) }},
	{losses.StreamShovel, linkTwists, func(s *scene, twist string) { repeatInLink(s, losses.StreamShovel, twist) }},
	{losses.ShovelRewound, []string{"only restarted", "rewound before", "rewound afterwards"}, func(s *scene, twist string) {
		s.Link(s.queue, losses.StreamShovel)
		if twist == "rewound before" {
			s.queue.Link.Rewinds()
			s.recover()
		}
		m := s.promised(s.toQueue)
		s.take(s.queue, m, false).Acked()
		s.now += 2 * positionTime
		s.queue.Link.Troubled(s.now)
		if twist == "" {
			s.queue.Link.Rewinds()
		}
		s.take(s.queue, m, false)
		if twist == "rewound afterwards" {
			s.now += time.Second
			s.queue.Link.Rewinds()
		}
	}},
	{losses.QueueDeleted, []string{"another queue"}, func(s *scene, twist string) { loseWithQueue(s, losses.QueueDeleted, twist) }},
	{losses.SessionEnded, []string{"another queue"}, func(s *scene, twist string) { loseWithQueue(s, losses.SessionEnded, twist) }},
	{losses.QoS0, qos0Twists, func(s *scene, twist string) { s.promisedAtQoS0(twist) }},
	{losses.QoS0, append(qos0Twists, "it goes on"), func(s *scene, twist string) {
		m := s.promisedAtQoS0(twist)
		c := s.Consumer("c", s.queue, "b2")
		c.Got(m.Body(), false).Taken()
		if twist != "it goes on" {
			c.connection.HungUp()
		}
		s.take(s.queue, m, false)
	}},
	{losses.QoS0, append(qos0Twists, "the only consumer"), func(s *scene, twist string) {
		m := s.promisedAtQoS0(twist)
		if twist != "the only consumer" {
			s.Consumer("c", s.queue, "b2")
		}
		s.overtake(m)
	}},
	{losses.StoredLate, []string{"no nack"}, func(s *scene, twist string) {
		m := s.promised(s.toQueue)
		if twist != "no nack" {
			m.Refused()
		}
		s.overtake(m)
	}},
	{losses.StoredLate, []string{"no repeat", "a promise for the newer one"}, func(s *scene, twist string) {
		m, newer := s.promised(s.toQueue), s.publisher.Send(s.toQueue, 20)
		if twist != "no repeat" {
			m.Resumed()
		}
		if twist == "a promise for the newer one" {
			newer.Promised()
		}
		c := s.Consumer("c", s.queue, "b1")
		c.Got(newer.Body(), false).Acked()
		c.Got(m.Body(), false).Acked()
	}},
	{losses.OvertakenInLink, []string{"no link", "recovered before", "only afterwards"}, func(s *scene, twist string) {
		if twist != "no link" {
			s.Link(s.queue, nil)
		}
		if twist != "only afterwards" {
			s.Fault(s.now)
		}
		if twist == "recovered before" {
			s.recover()
		}
		s.overtake(s.promised(s.toQueue))
		s.Fault(s.now)
	}},
	// A link has not recovered while a fault lasts.
	{losses.OvertakenInLink, []string{"a short cut"}, func(s *scene, twist string) {
		s.Link(s.queue, nil)
		s.Partitioned("b3", s.now)
		if twist != "a short cut" {
			s.Partitioned("b3", s.now+time.Minute)
		}
		s.recover()
		s.overtake(s.promised(s.toQueue))
	}},
}

var endTwists = []string{"it goes on", "no flag"}

func repeatAfterHangUp(s *scene, settle func(Delivery), twist string) {
	m := s.promised(s.toQueue)
	c := s.Consumer("c", s.queue, "b2")
	settle(c.Got(m.Body(), false))
	if twist != "it goes on" {
		c.connection.HungUp()
	}
	s.take(s.queue, m, twist != "no flag").Acked()
}

// pausedLeader wakes up, and delivers a message whose ack its successor has stored.
func pausedLeader(s *scene, twist string) {
	m := s.promised(s.toQueue)
	if twist == "acked before" {
		s.take(s.queue, m, false).AckStored()
	}
	if twist == "only a cut" {
		s.Partitioned("b2", s.now+time.Second)
	} else {
		s.Paused("b2", s.now+time.Second)
	}
	if twist == "a newer message" {
		s.take(s.queue, m, false).Acked()
		m = s.promised(s.toQueue)
	}
	if twist != "acked before" {
		s.take(s.queue, m, true).AckStored()
	}
	if twist == "a later consumer" {
		s.now += time.Second + wakeTime
	}
	c := s.Consumer("c", s.queue, "b2")
	if twist == "after a newer message" {
		s.goesOn(c)
	}
	c.Got(m.Body(), false).Acked()
}

var linkTwists = []string{"exactly once", "recovered before", "passed long before"}

func repeatInLink(s *scene, repeats *losses.Excuse, twist string) {
	if twist == "exactly once" {
		repeats = nil
	}
	s.Link(s.queue, repeats)
	if twist == "recovered before" {
		s.Fault(s.now)
		s.recover()
	}
	m := s.promised(s.toQueue)
	s.take(s.queue, m, false).Acked()
	if twist == "passed long before" {
		s.now += positionTime
	}
	if twist != "recovered before" {
		s.queue.Link.Troubled(s.now + time.Millisecond)
	}
	s.take(s.queue, m, false)
}

func loseWithQueue(s *scene, why *losses.Excuse, twist string) {
	s.promised(s.toQueue)
	if twist == "another queue" {
		s.End(s.dead, why)
	} else {
		s.End(s.queue, why)
		s.promised(s.toQueue)
	}
}

var qos0Twists = []string{"persistent", "another protocol"}

func (s *scene) promisedAtQoS0(twist string) *Message {
	s.queue.MayLoseTransient = twist != "another protocol"
	m := s.promised(s.toQueue)
	if twist != "persistent" {
		m.Transient()
	}
	return m
}

// overtake delivers a message after a newer one.
func (s *scene) overtake(m *Message) {
	c := s.Consumer("c", s.queue, "b1")
	c.Got(s.promised(s.toQueue).Body(), false).Acked()
	c.Got(m.Body(), false).Acked()
}

func (s *scene) recover() {
	since := s.now
	s.now += steadyTime
	s.queue.Link.Steady(since)
}

func TestEachExcuseCoversItsCaseAndNoOther(t *testing.T) {
	untested := newScene().Shares().Excused
	for i, story := range excuseStories {
		delete(untested, story.excuse)
		s := newScene()
		story.play(s, "")
		s.Judge()
		if want := map[*losses.Excuse]int{story.excuse: 1}; len(s.complaints) > 0 || !maps.Equal(s.shares.Excused, want) {
			t.Errorf("story %d: the ledger complains %q, and %v; want only the excuse %q", i, s.complaints, s.shares, story.excuse.Name)
		}
		for _, twist := range story.twists {
			s := newScene()
			story.play(s, twist)
			s.Judge()
			if len(s.complaints) != 1 {
				t.Errorf("story %d, %s, %s: the ledger complains %q, want one complaint", i, story.excuse.Name, twist, strings.Join(s.complaints, "; "))
			}
		}
	}
	for e := range untested {
		t.Errorf("the excuse %q has no story", e.Name)
	}
}

func TestAPauseExcusesNoWrongOrder(t *testing.T) {
	s := newScene()
	m := s.promised(s.toQueue)
	s.Paused("b1", s.now+time.Second)
	s.overtake(m)
	s.Judge()
	if len(s.complaints) != 1 {
		t.Errorf("the ledger complains %q, want one complaint of the order", s.complaints)
	}
}
