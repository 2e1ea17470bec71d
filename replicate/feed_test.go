package replicate

import (
	"fmt"
	"strings"
	"testing"
)

// testFeeder holds Fetch requests until the test calls serve.
type testFeeder struct {
	asked  [][3]uint64
	spends func(uint64) bool
	served int // number of entries served
}

func (f *testFeeder) Fetch(lo, hi, maxBytes uint64) {
	f.asked = append(f.asked, [3]uint64{lo, hi, maxBytes})
}
func (f *testFeeder) Allow(size uint64) bool { return f.spends == nil || f.spends(size) }

// serve completes the pending Fetch requests.
func (f *testFeeder) serve(m *member) {
	asked := f.asked
	f.asked = nil
	for _, a := range asked {
		read, err := m.log.Read(m.config.Group, a[0], a[1], a[2])
		f.served += len(read)
		m.node.Fetched(a[0], read, err)
	}
}

// farBehind returns a cluster in which one mirror has just come back and lacks much of the log.
func farBehind(t *testing.T, entries int) (cluster, *testFeeder) {
	t.Helper()
	f := &testFeeder{}
	c := newCluster(t, 3, Config{Feeder: f, Recent: NewBudget(4<<10, 4<<10), MaxInflight: 8 << 20})
	leader := c.elect(t)
	for i := range entries {
		propose(t, leader, fmt.Sprint(i, strings.Repeat("x", 10<<10)))
		c.exchange(t, 1, 2)
	}
	if len(f.asked) > 0 {
		t.Fatalf("the leader fetched %v, want no Fetch yet", f.asked)
	}
	leader.log.reads = 0
	return c, f
}

// tick runs one round of heartbeats and responses.
func (c cluster) tick(t *testing.T) {
	t.Helper()
	c[0].node.Tick()
	c.exchange(t)
}

func TestLaggingMirrorIsServedByFeeder(t *testing.T) {
	const entries = 1000
	c, f := farBehind(t, entries)
	rounds := 0
	for ; len(c[2].applied) < len(c[0].applied); rounds++ {
		if rounds > 100 {
			t.Fatalf("after 100 rounds the mirror has %d entries, want %d", len(c[2].applied), len(c[0].applied))
		}
		c.tick(t)
		if read := c[0].log.reads; read > f.served {
			t.Fatalf("the leader read %d entries itself instead of through the Feeder, want 0", read-f.served)
		}
		f.serve(c[0])
		for _, feed := range c[0].node.storage.pacer.feeds {
			if feed.bytes > feedAhead+feedRead {
				t.Fatalf("%d bytes were read ahead, want at most feedAhead+feedRead", feed.bytes)
			}
		}
	}
	if f.served > entries+20 {
		t.Errorf("%d entries were read, want at most 20 more than %d", f.served, entries)
	}
	for range 2 * electionTick {
		c.tick(t)
	}
	if left := len(c[0].node.storage.pacer.feeds); left > 0 {
		t.Errorf("%d feeds are left, want 0", left)
	}
}

func TestLaggingMirrorStaysWithinAllowance(t *testing.T) {
	c, f := farBehind(t, 500)
	budget := int64(0)
	f.spends = func(size uint64) bool {
		if budget <= 0 {
			return false
		}
		budget -= int64(size)
		return true
	}
	for range 10 {
		c.tick(t)
		f.serve(c[0])
	}
	if n := len(c[2].applied); n > 2 {
		t.Fatalf("the mirror has no allowance but got %d entries, want at most 2", n)
	}
	propose(t, c[0], "others go on")
	c.exchange(t)
	if n, want := len(c[1].applied), len(c[0].applied); n != want {
		t.Fatalf("the other mirror has %d entries, want %d", n, want)
	}
	budget = 1 << 20
	for range 20 {
		c.tick(t)
		f.serve(c[0])
	}
	if got := len(c[2].applied) * 10 << 10; got < 1<<20 || got > 1<<20+2*feedPiece {
		t.Fatalf("the mirror got %d bytes, want about its allowance of 1 MiB", got)
	}
	f.spends = nil
	for len(c[2].applied) < len(c[0].applied) {
		c.tick(t)
		f.serve(c[0])
	}
}

func TestAFailedReadForAMirrorStopsTheLeader(t *testing.T) {
	c, f := farBehind(t, 100)
	c.tick(t)
	c[0].log.failure = errDisk
	f.serve(c[0])
	if c[0].node.Status().Err == nil {
		t.Error("the leader did not fail after the read error")
	}
}

// A checkpoint may remove entries while they are being fetched.
func TestCheckpointDuringFetchRequiresSnapshot(t *testing.T) {
	c, f := farBehind(t, 100)
	c.tick(t)
	asked := f.asked
	if len(asked) == 0 {
		t.Fatal("the leader did not call Fetch")
	}
	c[0].checkpoint(uint64(len(c[0].applied)))
	f.serve(c[0])
	c.tick(t)
	if err := c[0].node.Status().Err; err != nil {
		t.Fatal(err)
	}
	if behind := c[0].node.Transfers().Needed(nil); len(behind) != 1 {
		t.Errorf("Needed() = %v, want one mirror", behind)
	}
}
