package replicate

import (
	"strings"
	"testing"
)

// lazyGroup returns a group of three members. Member 1 leads, and member 3 is lazy: the leader
// delays the appends that it sends to that member.
func lazyGroup(t *testing.T) (s *script, leader *member) {
	seedRaft(t, 1)
	s = &script{quiet: true}
	for id := uint64(1); id <= 3; id++ {
		s.members = append(s.members, newMember(Config{ID: id, Voters: []uint64{1, 2, 3}, PiggybackCommits: true, LazyAppends: true}))
	}
	leader = s.members[0]
	s.report(leader, leader.node.Campaign())
	s.exchange(nil)
	leader.node.Tick()
	s.exchange(nil)
	return s, leader
}

func (s *script) put(payload string) {
	_, err := s.members[0].node.Propose([]byte(payload))
	s.report(s.members[0], err)
}

func TestDelayedAppendsKeepTheirOrderWhenATickSendsThem(t *testing.T) {
	for name, told := range map[string]bool{"a large entry follows": false, "the mirror has consumers": true} {
		t.Run(name, func(t *testing.T) {
			s, leader := lazyGroup(t)
			next := strings.Repeat("x", lazyBytes)
			if told {
				next = "small"
				s.put("first")
				s.exchange(nil)
				leader.node.Outbox().SendCommits(func(id uint64) bool { return id == 3 })
				s.exchange(nil)
			}
			s.put("held")
			s.exchange(nil)
			leader.node.Tick()
			s.put(next)
			s.advance(leader)
			for _, m := range leader.sent {
				if m.GetTo() == 3 {
					s.report(s.members[2], s.members[2].node.Step(transmit(m)))
				}
			}
			s.flush(s.members[2])
			for _, m := range s.members[2].sent {
				if m.GetReject() {
					t.Errorf("member 3 rejected an append: %s", describe(m))
				}
			}
		})
	}
}

// Member 2 responds to heartbeats, but its disk completes no write. Commits therefore depend on
// member 3, so the leader must not delay its appends to member 3.
func TestAMirrorThatLagsIsNotUpToDate(t *testing.T) {
	s, leader := lazyGroup(t)
	pass := func() {
		for range 4 {
			s.flush(leader)
			for _, m := range leader.sent {
				_ = s.members[m.GetTo()-1].node.Step(transmit(m))
			}
			leader.sent = nil
			s.advance(s.members[1])
			s.flush(s.members[2])
			for _, from := range s.members[1:] {
				for _, m := range from.sent {
					_ = leader.node.Step(transmit(m))
				}
				from.sent = nil
			}
		}
		s.flush(leader)
	}
	waited := 0
	for range 100 {
		s.put("alone")
		pass()
		if st := leader.node.Status(); st.Commit < st.Last.Index {
			waited++
			leader.node.Outbox().SendDelayed() // The node's owner calls this after a short wait.
			pass()
		}
		leader.node.Tick()
		pass()
	}
	if waited > 5 {
		t.Errorf("%d of 100 entries that were proposed one at a time waited for SendDelayed, want at most 5", waited)
	}
}

func TestALazyMirrorGetsCommittedEntriesTogetherAtTheNextTick(t *testing.T) {
	s, leader := lazyGroup(t)
	lazy := s.members[2].node
	before := lazy.Status().Last
	for range 5 {
		s.put("event")
		s.advance(leader)
		if !leader.node.Outbox().AppendsDelayed() {
			t.Fatal("an uncommitted entry is delayed, but the owner isn't asked to watch its commit")
		}
		s.exchange(nil)
		if leader.node.Outbox().AppendsDelayed() || lazy.Status().Last != before {
			t.Fatal("a committed entry doesn't wait for the tick")
		}
	}
	if got := leader.node.ConfirmedIndex(QuorumAll); got != before.Index {
		t.Errorf("BROKEN PROMISE: the quorum 'all' is reached up to %d, want %d", got, before.Index)
	}
	leader.node.Tick()
	s.exchange(nil)
	if got, want := lazy.Status().Last, leader.node.Status().Last; got != want {
		t.Errorf("the lazy mirror has the log up to %v after the tick, want %v", got, want)
	}
}

func TestATransferDoesNotWaitForADelayedAppend(t *testing.T) {
	s, leader := lazyGroup(t)
	s.put("held")
	s.exchange(nil)
	s.report(leader, leader.node.TransferLeader(3))
	s.exchange(nil)
	if s.members[2].node.Status().Role != Leader {
		t.Error("member 3 does not lead after the transfer")
	}
}
