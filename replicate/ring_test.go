package replicate

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
)

func ringEntry(index uint64, size int) Entry {
	return Entry{Term: 1, Index: index, Payload: make([]byte, size)}
}

func testRing(limit int64) *Ring { return newRing(NewBudget(limit, limit), func() {}) }

func TestTheRingIsBoundedAndDropsTheOldest(t *testing.T) {
	ring := testRing(10 * (entryOverhead + 100))
	for i := range uint64(1000) {
		ring.put(fromLog(ringEntry(i+1, 100)))
		if ring.Bytes() > 10*(entryOverhead+100) {
			t.Fatalf("the ring holds %d bytes, more than its limit", ring.Bytes())
		}
	}
	for i := range uint64(1001) {
		if _, ok := ring.Get(i); ok != (i > 990) {
			t.Errorf("Get(%d) returned ok = %v, want true only for entries above 990", i, ok)
		}
	}
}

// The test puts entries at random indexes, as conflicts and restarts do. It evicts old entries, and
// compares the ring with a slice.
func TestRingMatchesSliceModel(t *testing.T) {
	seed := rand.Uint64()
	random := rand.New(rand.NewPCG(seed, 0))
	limit := int64(100 * entryOverhead)
	ring := testRing(limit)
	var twin []Entry
	var old uint64          // ring.forget may drop only entries below this index
	var appendedBytes int64 // bytes appended since the last call of ring.forget
	for range 20000 {
		next := uint64(1)
		if n := len(twin); n > 0 {
			next = twin[n-1].Index + 1
		}
		switch n := random.IntN(100); {
		case n == 0:
			next += uint64(random.IntN(5))
		case n < 4:
			next -= min(next-1, uint64(random.IntN(130)))
		}
		e := ringEntry(next, 0)
		if random.IntN(50) == 0 {
			e.Payload = make([]byte, random.IntN(int(limit)*11/10))
		}
		ring.put(fromLog(e))
		if len(twin) == 0 {
			old = next + 1
		}
		twin = putTwin(twin, e, limit)
		appendedBytes += int64(len(e.Payload)) + entryOverhead
		if random.IntN(8) == 0 {
			applied := next - min(next, uint64(random.IntN(20)))
			ring.forget(applied)
			for appendedBytes <= limit/busyShare && len(twin) > 0 && twin[0].Index < old && twin[0].Index <= applied {
				twin = twin[1:]
			}
			old, appendedBytes = next+1, 0
		}
		var bytes int64
		for _, e := range twin {
			bytes += int64(len(e.Payload)) + entryOverhead
		}
		if ring.Bytes() != bytes {
			t.Fatalf("seed %d: the ring holds %d bytes, want %d", seed, ring.Bytes(), bytes)
		}
		for index := next - min(next, 140); index < next+3; index++ {
			payload, ok := ring.Get(index)
			held := len(twin) > 0 && index >= twin[0].Index && index <= twin[len(twin)-1].Index
			if ok != held || (held && len(payload) != len(twin[index-twin[0].Index].Payload)) {
				t.Fatalf("seed %d: Get(%d) returned ok = %v, want %v and the model's payload size", seed, index, ok, held)
			}
		}
	}
}

func putTwin(twin []Entry, e Entry, limit int64) []Entry {
	if n := len(twin); n > 0 && (e.Index < twin[0].Index || e.Index > twin[n-1].Index+1) {
		twin = nil
	}
	for len(twin) > 0 && twin[len(twin)-1].Index >= e.Index {
		twin = twin[:len(twin)-1]
	}
	twin = append(twin, e)
	for {
		var bytes int64
		for _, e := range twin {
			bytes += int64(len(e.Payload)) + entryOverhead
		}
		if bytes <= limit || len(twin) == 1 {
			return twin
		}
		twin = twin[1:]
	}
}

func TestTheRingIsReadWhileItChanges(t *testing.T) {
	ring := testRing(1 << 16)
	var readers sync.WaitGroup
	done := make(chan struct{})
	for range 4 {
		readers.Go(func() {
			for i := uint64(0); ; i++ {
				select {
				case <-done:
					return
				default:
				}
				if payload, ok := ring.Get(i % 2000); ok && string(payload) != fmt.Sprint(i%2000) {
					t.Errorf("entry %d has payload %q, want its index", i%2000, payload)
					return
				}
			}
		})
	}
	for range 20 {
		for i := range uint64(2000) {
			ring.put(fromLog(Entry{Term: 1, Index: i, Payload: fmt.Append(nil, i)}))
		}
	}
	close(done)
	readers.Wait()
}
