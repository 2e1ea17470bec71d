package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestTheWindowIsBoundedInCountAndBytes(t *testing.T) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	never := make(chan struct{})
	enter := func(w *window, size int64) bool { return w.enter(ended, never, size, -1) == nil }

	w := newWindow(2, 100)
	if !enter(w, 60) || enter(w, 60) || !enter(w, 40) {
		t.Error("a window of 100 bytes must admit 60, refuse another 60, and admit 40")
	}
	if enter(w, 0) {
		t.Error("a window of two messages admitted a third")
	}
	w.leave(60)
	if !enter(w, 60) {
		t.Error("the window has no room after a message has left")
	}
	w.leave(60)
	w.leave(40)
	if !enter(w, 1000) || enter(w, 1) {
		t.Error("an empty window must admit an oversized message, and then refuse the next message")
	}
	w.leave(1000)

	// Waiters are admitted in order, and a waiter that gives up holds no slot or bytes.
	if !enter(w, 100) {
		t.Fatal("the window is not empty")
	}
	entered := make(chan error, 1)
	go func() { entered <- w.enter(context.Background(), never, 50, -1) }()
	for waiting := 0; waiting == 0; {
		w.mu.Lock()
		waiting = len(w.mu.waiting)
		w.mu.Unlock()
	}
	w.leave(100)
	if err := <-entered; err != nil {
		t.Error(err)
	}
	stopping := make(chan struct{})
	close(stopping)
	if err := w.enter(context.Background(), stopping, 100, -1); !errors.Is(err, ErrClosed) {
		t.Errorf("enter = %v, want ErrClosed", err)
	}
	if w.mu.bytes != 50 || len(w.slots) != 1 || len(w.mu.waiting) != 0 {
		t.Errorf("the window has %d bytes, %d slots and %d waiters, want 50, 1, 0", w.mu.bytes, len(w.slots), len(w.mu.waiting))
	}
}

// The deque agrees with a slice over random operations.
func TestDequeAgreesWithSlice(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	var d deque
	var twin []*pending
	for range 20_000 {
		r := (&pending{})
		switch random.IntN(5) {
		case 0, 1:
			d.push(r)
			twin = append(twin, r)
		case 2:
			d.pushFront(r)
			twin = slices.Insert(twin, 0, r)
		case 3:
			if len(twin) > 0 {
				if d.pop() != twin[0] {
					t.Fatal("pop did not return the oldest element")
				}
				twin = twin[1:]
			}
		case 4:
			if len(twin) > 0 {
				i := random.IntN(len(twin))
				if r = twin[i]; !d.remove(r) || d.remove(r) {
					t.Fatal("remove must succeed exactly once")
				}
				twin = slices.Delete(twin, i, i+1)
			}
		}
		if d.len != len(twin) {
			t.Fatalf("the length is %d, want %d", d.len, len(twin))
		}
		for i := range twin {
			if d.at(i) != twin[i] {
				t.Fatalf("element %d differs from the slice", i)
			}
		}
	}
}

func TestConsecutiveTagsShareOneAck(t *testing.T) {
	settled := func(tags ...uint64) (r runs) {
		for _, tag := range tags {
			r.add(tag)
		}
		return r
	}
	for _, test := range []struct {
		name    string
		low     uint64
		ahead   runs
		acks    []uint64
		through uint64
		rest    []uint64
		after   uint64 // the expected value of settlements.low after the call
	}{
		{"no acks", 0, nil, nil, 0, nil, 0},
		{"consecutive tags", 2, nil, []uint64{3, 4, 5}, 5, nil, 5},
		{"a gap in the tags", 2, nil, []uint64{3, 5}, 3, []uint64{5}, 3},
		{"the first tag is missing", 2, nil, []uint64{4, 5}, 0, []uint64{4, 5}, 2},
		{"settled tags fill the gap", 2, settled(3, 5), []uint64{4}, 4, nil, 5},
		{"a settled tag is not acked again", 2, settled(3), nil, 0, nil, 3},
	} {
		s := &settlements{low: test.low, ahead: test.ahead}
		through, rest := s.advance(test.acks)
		if through != test.through || !slices.Equal(rest, test.rest) || s.low != test.after {
			t.Errorf("%s: advance = %d, %v and leaves s.low = %d; want %d, %v and %d", test.name, through, rest, s.low, test.through, test.rest, test.after)
		}
	}
}

// If a handler hangs, its tag stays unsettled. The consecutive tags that are settled after it are
// stored as a single range, however many there are.
func TestTagRangesAgreeWithSet(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	var r runs
	for tag := uint64(2); tag < 100_000; tag++ {
		r.add(tag)
	}
	if len(r) != 1 {
		t.Errorf("consecutive tags are stored as %d runs, want 1", len(r))
	}
	for range 300 {
		var r runs
		low, tags := uint64(0), random.Perm(100)
		set := map[uint64]bool{}
		for _, n := range tags {
			tag := uint64(n) + 1
			r.add(tag)
			set[tag] = true
			if last, ok := r.cut(low + 1); ok != set[low+1] {
				t.Fatalf("cut(%d) = %v, which disagrees with the set", low+1, ok)
			} else if ok {
				low = last
			}
			for _, run := range r {
				for tag := run.first; tag <= run.last; tag++ {
					if !set[tag] || tag <= low {
						t.Fatalf("the runs %v include tag %d, want only settled tags above %d", r, tag, low)
					}
				}
				if (set[run.first-1] && run.first-1 > low) || set[run.last+1] {
					t.Fatalf("the runs are %v, want consecutive tags in a single run", r)
				}
			}
		}
		if low != 100 || len(r) != 0 {
			t.Fatalf("cut removed the tags up to %d and left the runs %v, want all 100 tags removed and no runs", low, r)
		}
	}
}

// deque.insert keeps messages ordered by sequence number, even if the deque has nil slots.
func TestDequeInsertKeepsOrder(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		var d deque
		var twin []int64
		for _, n := range random.Perm(40) {
			d.insert(&pending{sequence: int64(n) + 1})
			twin = append(twin, int64(n)+1)
			slices.Sort(twin)
			if i := random.IntN(d.len); random.IntN(3) == 0 && d.at(i) != nil {
				twin = slices.DeleteFunc(twin, func(s int64) bool { return s == d.at(i).sequence })
				d.set(i, nil)
			}
			if random.IntN(8) == 0 {
				d.compact()
			}
			var got []int64
			for i := range d.len {
				if r := d.at(i); r != nil {
					got = append(got, r.sequence)
				}
			}
			if !slices.Equal(got, twin) {
				t.Fatalf("the deque holds the sequences %v, want %v", got, twin)
			}
			if len(twin) > 0 && d.oldest() != twin[0] {
				t.Fatalf("oldest = %d, want the first of %v", d.oldest(), twin)
			}
		}
	}
}

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	b := backoff{least: 10, most: 100}
	for _, most := range []time.Duration{10, 20, 40, 80, 100, 100} {
		if p := b.pause(); p < most/2 || p > most {
			t.Errorf("pause() = %d, want %d to %d", p, most/2, most)
		}
	}
	b.reset()
	if p := b.pause(); p > 10 {
		t.Errorf("pause() = %d after the reset, want at most 10", p)
	}
}

func TestEndpointOrder(t *testing.T) {
	given, err := parseEndpoints("amqp://u:p@a, amqps://b:5000/v,amqp://c")
	if err != nil {
		t.Fatal(err)
	}
	e := newEndpoints(given, true)
	addresses := func(lost string) []string {
		var list []string
		for _, p := range e.round(lost) {
			list = append(list, p.address)
		}
		return list
	}
	if got := addresses("a:5672"); !slices.Equal(got, []string{"b:5000", "c:5672", "a:5672"}) {
		t.Errorf("the order is %v, want b, c, a", got)
	}
	e.learn(given[0], []string{"amqp://a", "amqps://a:5671", "amqp://d:1", "amqp://d:1"})
	if got := addresses(""); !slices.Equal(got, []string{"a:5672", "b:5000", "c:5672", "d:1"}) {
		t.Errorf("the order is %v, want a, b, c, d", got)
	}
	if learned := e.round("")[3]; learned.url != "amqp://u:p@d:1" || learned.user != "u" {
		t.Errorf("learned %+v, want d:1 with the given credentials", learned)
	}
	e.learn(given[0], nil) // An empty list changes nothing.
	if got := addresses(""); len(got) != 4 {
		t.Errorf("the addresses are %v, want 4 of them", got)
	}
	e.learn(given[1], []string{"amqp://d:1", "amqps://e"}) // A TLS client learns only TLS URLs.
	if learned := e.round("")[3]; learned.url != "amqps://e/v" || learned.vhost != "v" || learned.address != "e:5671" {
		t.Errorf("learned %+v, want amqps://e/v at e:5671", learned)
	}
	e.learn(given[0], []string{"amqp://c:5672"})
	if got := addresses(""); len(got) != 3 {
		t.Errorf("the addresses are %v, want 3 of them", got)
	}
}
