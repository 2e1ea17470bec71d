package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// publishKeys publishes the keys from first to last to queue 1. The given ops precede each publish.
func (s *side) publishKeys(now time.Duration, before []byte, first, last int32) {
	var ops []byte
	for key := first; key <= last; key++ {
		ops = withKey(append(ops, before...), key, 1)
	}
	s.apply(now, ops)
}

// sweep proposes the ops that are due at a time, as a leader does, and returns the number of entries.
func (s *side) sweep(t *testing.T, now time.Duration) (entries int) {
	t.Helper()
	s.d.SweepIf(func() bool { return true })
	s.d.AdvanceClock(int64(now))
	for at, any := s.d.NextDue(); any && at <= int64(now); at, any = s.d.NextDue() {
		if entries++; entries > 100 {
			t.Fatal("the sweeps never end")
		}
		s.apply(now, s.d.AppendDue(nil))
	}
	return entries
}

func TestExpiredKeysAreFreedWithoutAPublish(t *testing.T) {
	const old, recent = 3 * maxSweepKeys, 100
	window := Deduplication{Header: "k", Size: old + recent, TTL: time.Minute}
	for name, c := range map[string]struct {
		settings Settings
		before   []byte
	}{
		"queue":    {Settings{Deduplication: window}, nil},
		"exchange": {Settings{}, AppendDeduplicated(nil, []DeduplicatingExchange{{Name: "x", Deduplication: window}})},
	} {
		t.Run(name, func(t *testing.T) {
			s := sideWith(c.settings)
			s.publishKeys(time.Second, c.before, 1, old)
			s.publishKeys(time.Minute, c.before, old+1, old+recent)
			if entries := s.sweep(t, time.Minute); entries != 0 {
				t.Errorf("%d sweeps before any key has expired, want 0", entries)
			}
			if entries := s.sweep(t, 70*time.Second); entries != 3 || s.m.KnownKeys(1) != recent {
				t.Errorf("%d sweeps leave %d keys, want 3 sweeps that leave the %d valid keys", entries, s.m.KnownKeys(1), recent)
			}
			if peak := s.m.queues.find(1).keys.windows[0].peak; peak > 4*recent {
				t.Errorf("the map still has room for %d keys, want at most four times its keys", peak)
			}
			s.expectDuplicateIn(t, "the oldest valid key", withKey(slices.Clip(c.before), int32(old+1), 1), 1)
			s.changeLeader()
			s.sweep(t, time.Hour)
			if _, more := s.d.NextDue(); more || s.m.KnownKeys(1) != 0 {
				t.Errorf("a new leader leaves %d keys, and plans more: %v; want no key and no plan", s.m.KnownKeys(1), more)
			}
		})
	}
}

func TestASweepKeepsTheValidKeysOfASmallWindow(t *testing.T) {
	s := sideWith(deduplicating(4, time.Minute))
	s.publishKeys(time.Second, nil, 1, 2)
	s.publishKeys(time.Minute, nil, 3, 4)
	s.sweep(t, 70*time.Second)
	s.publishKeys(70*time.Second, nil, 5, 6)
	s.expectDuplicateIn(t, "the oldest of the last four keys", withKey(nil, int32(3), 1), 1)
	s.apply(1, AppendDelete(nil, 1, false))
	if _, planned := s.d.NextDue(); planned {
		t.Error("a deleted queue has a timer, want none")
	}
}

func TestAShorterTTLAppliesToKnownKeys(t *testing.T) {
	const n = maxSweepKeys + 10
	for _, before := range []time.Duration{0, time.Hour} {
		s := sideWith(deduplicating(n, before))
		s.publishKeys(time.Second, nil, 1, n)
		next := deduplicating(n, 10*time.Second)
		s.apply(time.Minute, AppendShortenKeys(AppendConfigure(nil, 1, next), 1, Deduplication{TTL: before}, next.Deduplication))
		s.changeLeader()
		s.apply(69*time.Second, nil)
		s.expectDuplicateIn(t, "the first and the last key, within the new TTL", withKey(withKey(nil, int32(1), 1), int32(n), 1), []entry.QueueID{1, 1}...)
		s.apply(70*time.Second, nil)
		s.expectDuplicateIn(t, "the first and the last key, after the new TTL", withKey(withKey(nil, int32(1), 1), int32(n), 1))
	}
}
