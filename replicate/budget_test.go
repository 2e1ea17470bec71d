package replicate

import "testing"

func TestTheShareOfARing(t *testing.T) {
	for name, c := range map[string]struct{ held, rings, own, want int64 }{
		"no ring holds anything":              {0, 0, 0, 1000},
		"the only ring is full":               {1000, 1, 1000, 1000},
		"another ring holds a little":         {700, 1, 600, 900},
		"another ring holds the whole budget": {1000, 1, 0, 500},
		"other rings hold nearly everything":  {1000, 4, 10, 250},
		"other rings exceed the budget":       {1300, 4, 1000, 700},
		"other rings use their full shares":   {1750, 4, 1000, 250},
	} {
		b := NewBudget(1000, 1000)
		b.held.Store(c.held)
		b.rings.Store(c.rings)
		if got := b.share(c.own); got != c.want {
			t.Errorf("%s: the share is %d, want %d", name, got, c.want)
		}
		b.each = 400
		if got := b.share(c.own); got != min(c.want, 400) {
			t.Errorf("%s: with a per-ring limit of 400 the share is %d, want %d", name, got, min(c.want, 400))
		}
	}
}

func TestAQuietRingMakesRoomForABusyOne(t *testing.T) {
	const size = entryOverhead + 100
	budget := NewBudget(100*size, 100*size)
	grown := 0
	first, second := newRing(budget, func() { grown++ }), newRing(budget, func() {})
	for _, step := range []struct {
		what          string
		do            func()
		first, second int64 // entries that each ring holds afterwards
	}{
		{"ring 1 gets 200 entries", func() { fill(first, 200) }, 100, 0},
		{"ring 2 gets 200 entries", func() { fill(second, 200) }, 100, 50},
		{"ring 1 shrinks on its next append", func() { fill(first, 1) }, 50, 50},
		{"ring 1 evicts nothing while busy", func() { first.forget(first.next) }, 50, 50},
		{"ring 1 gets 5 entries", func() { fill(first, 5) }, 50, 50},
		{"ring 1 evicts its old entries", func() { first.forget(first.next) }, 5, 50},
		{"ring 2 uses the freed space", func() { fill(second, 200) }, 5, 95},
		{"ring 1 keeps unapplied entries", func() { first.forget(first.next - 4) }, 3, 95},
		{"ring 1 evicts all applied entries", func() { first.forget(first.next) }, 0, 95},
		{"ring 2 uses the whole budget", func() { fill(second, 200) }, 0, 100},
		{"ring 2 is released", func() { second.Release() }, 0, 0},
	} {
		step.do()
		if first.Bytes() != step.first*size || second.Bytes() != step.second*size || budget.held.Load() != (step.first+step.second)*size {
			t.Fatalf("%s: the rings hold %d and %d entries, %d in all; want %d and %d", step.what, first.Bytes()/size, second.Bytes()/size, budget.held.Load()/size, step.first, step.second)
		}
	}
	if n := budget.rings.Load(); n != 0 || grown != 1 {
		t.Errorf("%d rings are above Budget.idleBytes and the growth callback ran %d times, want 0 and 1", n, grown)
	}
	if n := len(*first.slots.Load()); n != leastSlots {
		t.Errorf("the empty ring has %d slots, want leastSlots", n)
	}
	fill(first, 1)
	if grown != 2 {
		t.Error("the ring did not call its growth callback when it filled again")
	}
}

func fill(r *Ring, entries int) {
	for range entries {
		r.put(fromLog(ringEntry(max(r.next, 1), 100)))
	}
}

// Uncommitted entries stay in memory, because raft needs them.
func TestForgetRecentKeepsUnappliedEntries(t *testing.T) {
	c := newCluster(t, 3, Config{Recent: NewBudget(1<<20, 1<<20)})
	leader := c.elect(t)
	propose(t, leader, string(make([]byte, 10<<10)))
	c.exchange(t)
	propose(t, leader, string(make([]byte, 20<<10)))
	flush(t, leader) // No other member has the entry.
	applied, last := leader.node.Status().Applied.Index, leader.node.Status().Last.Index
	for range 3 {
		if !leader.node.ForgetRecent() {
			t.Error("ForgetRecent returned false, want true while an unapplied entry remains")
		}
	}
	if _, ok := leader.node.Ring().Get(applied); ok {
		t.Error("the ring still holds an entry that was applied long ago")
	}
	if _, ok := leader.node.Ring().Get(last); !ok {
		t.Error("the ring evicted an entry that is not applied yet")
	}
	c.exchange(t)
	if leader.node.ForgetRecent() || leader.log.reads != 0 {
		t.Errorf("the ring still has entries to evict, or the log was read (%d entries); want neither", leader.log.reads)
	}
}

func TestAReplacedLogGivesItsShareBack(t *testing.T) {
	budget := NewBudget(1<<20, 1<<20)
	r := newRing(budget, func() {})
	fill(r, 9)
	r.clear()
	if budget.held.Load() != 0 || r.Bytes() != 0 {
		t.Errorf("the budget counts %d bytes and the ring holds %d, want 0 and 0", budget.held.Load(), r.Bytes())
	}
}

func TestTheRingKeepsOnlyTheEntriesThatSomebodyNeeds(t *testing.T) {
	const size, entries = feedNear / 4, 10
	c := newCluster(t, 3, Config{})
	leader, mirror := c.elect(t), c[1]
	first := leader.node.Status().Last.Index + 1
	for i := range entries {
		propose(t, leader, string(make([]byte, size)))
		if i < 3 {
			c.exchange(t)
		} else {
			c.exchange(t, 1, 2)
		}
	}
	expect := func(reason string, m *member, live, oldest uint64) {
		t.Helper()
		m.node.ForgetUnneeded(func(index uint64) bool { return index == live })
		if ring := m.node.Ring(); ring.first != oldest || ring.budget.held.Load() != ring.Bytes() {
			t.Errorf("%s: the ring begins at %d, want %d; it has %d bytes, and its budget counts %d",
				reason, ring.first, oldest, ring.Bytes(), ring.budget.held.Load())
		}
	}
	expect("an entry is live", leader, first+1, first+1)
	expect("a mirror lacks entries", leader, 0, first+3)
	expect("the newest entries stay", mirror, 0, first+entries-feedNear/size)
	for range electionTick {
		leader.node.Tick()
		c.exchange(t, 1, 2)
	}
	expect("that mirror is unreachable", leader, 0, first+entries-feedNear/size)
}
