package messaging

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestUnackedAgainstAModel(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 2))
		var u unacked
		model := map[uint64]entry.MessageID{}
		taken := map[uint64]unackedDelivery{} // settled deliveries, which a rollback may restore
		var last uint64
		for range 2000 {
			switch n := random.IntN(20); {
			case n < 9:
				message := entry.MessageID(random.Uint64())
				last++
				if tag := u.add(anyQueue, message, 1); tag != last {
					t.Fatalf("seed %d: add returned tag %d, want %d", seed, tag, last)
				}
				model[last] = message
			case n < 10:
				last++
				if tag := u.skip(); tag != last {
					t.Fatalf("seed %d: skip returned tag %d, want %d", seed, tag, last)
				}
			case n < 17:
				tag := last - min(last, uint64(random.IntN(200)))
				e, ok := u.take(tag)
				message, want := model[tag]
				if ok != want || (ok && e.message != message) {
					t.Fatalf("seed %d: take(%d) = %v, %v; want message %d, %v", seed, tag, e, ok, message, want)
				}
				if ok {
					delete(model, tag)
					taken[tag] = e
				}
			case n < 19:
				for tag, e := range taken {
					u.restore(tag, e)
					model[tag] = e.message
					delete(taken, tag)
					break
				}
			default:
				takeUpTo(t, seed, &u, model, last-min(last, uint64(random.IntN(300))))
				clear(taken)
			}
			if u.len() != len(model) {
				t.Fatalf("seed %d: %d entries, want %d", seed, u.len(), len(model))
			}
		}
		takeUpTo(t, seed, &u, model, 0)
		if len(u.mu.chunks) > 0 || len(model) > 0 {
			t.Fatalf("seed %d: %d chunks and %d entries are left, want none", seed, len(u.mu.chunks), len(model))
		}
	}
}

func takeUpTo(t *testing.T, seed uint64, u *unacked, model map[uint64]entry.MessageID, tag uint64) {
	t.Helper()
	var want, got []uint64
	_, there := model[tag]
	for each := range model {
		if tag == 0 || (there && each <= tag) {
			want = append(want, each)
		}
	}
	slices.Sort(want)
	ok := u.takeUpTo(tag, func(each uint64, e unackedDelivery) {
		got = append(got, each)
		if e.message != model[each] {
			t.Fatalf("seed %d: tag %d is message %d, want %d", seed, each, e.message, model[each])
		}
		delete(model, each)
	})
	if ok != (there || tag == 0) || !slices.Equal(got, want) {
		t.Fatalf("seed %d: takeUpTo(%d) returned %v and took tags %v, want tags %v", seed, tag, ok, got, want)
	}
}

func TestOneUnackedDeliveryPinsOneChunk(t *testing.T) {
	var u unacked
	u.add(anyQueue, 1, 1)
	for i := range entry.MessageID(1_000_000) {
		tag := u.add(anyQueue, i+2, 1)
		u.take(tag)
	}
	chunks := 0
	for _, c := range u.mu.chunks {
		if c != nil {
			chunks++
		}
	}
	if u.len() != 1 || chunks > 1 || len(u.mu.chunks) > 1_000_000/unackedChunk+2 {
		t.Errorf("%d entries and %d chunks in %d slots, want 1 entry, 1 chunk and a slot per 64 tags", u.len(), chunks, len(u.mu.chunks))
	}
}

func BenchmarkUnackedAddTake(b *testing.B) {
	var u unacked
	b.ReportAllocs()
	for b.Loop() {
		u.take(u.add(anyQueue, 1, 1))
	}
}

// anyQueue is the source of the deliveries in tests that need only one.
var anyQueue = new(channelQueue)
