package queue

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func (w *dedupWindow) seen(seqs ...uint64) *dedupWindow {
	for _, seq := range seqs {
		w.add(seq)
	}
	return w
}

func upTo(first, last uint64) (seqs []uint64) {
	for seq := first; seq <= last; seq++ {
		seqs = append(seqs, seq)
	}
	return seqs
}

// A window's memory is bounded, and small for a producer that used few sequences.
func TestADedupWindowTakesLittleMemory(t *testing.T) {
	every := func(n, last uint64) (seqs []uint64) {
		for seq := n; seq <= last; seq += n {
			seqs = append(seqs, seq)
		}
		return seqs
	}
	for _, c := range []struct {
		name  string
		seen  []uint64
		words int
	}{
		{"only sequence 1", []uint64{1}, 1},
		{"in order", upTo(1, 100_000), 1},
		{"in order to the end of a word", upTo(1, 127), 0},
		{"in order from a high start", upTo(1_000_000_000, 1_000_001_000), 1},
		{"a jump within the window", append(upTo(1, 10), 1000), 16},
		{"a jump beyond the window", append(upTo(1, 10), 20_000), ProducerWindow/64 + 1},
		{"only maxSequence", []uint64{maxSequence}, 0},
		{"every third sequence", every(3, 100_000), ProducerWindow/64 + 1},
		{"a gap that is filled", slices.Concat(upTo(1, 10), upTo(1000, 2000), upTo(11, 999)), 1},
		{"out of order", []uint64{64, 3, 63, 2, 1}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := new(dedupWindow).seen(c.seen...)
			if len(w.words) != c.words || cap(w.words) > 9+4*c.words+ProducerWindow/64*c.words {
				t.Errorf("the window has %d words with capacity %d, want %d words and little spare capacity", len(w.words), cap(w.words), c.words)
			}
			if !w.valid() {
				t.Errorf("the window breaks its invariants: %+v", w)
			}
		})
	}
}

func TestADedupWindowMatchesAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, seen := new(dedupWindow), map[uint64]bool{}
		start := []uint64{1, 1, 60, 9000, 1 << 40, maxSequence - 30_000}[die(t, 6)]
		next := start
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				step := []uint64{1, 1, 2, 63, 64, 65, 1000, 8191, 8192, 8193, 20_000}[die(t, 11)]
				for range 1 + die(t, 200) {
					seq := next
					switch {
					case die(t, 3) > 0 && w.highest+step <= maxSequence:
						next = max(next, w.highest) + step
					case w.highest > 0:
						seq = w.highest - min(w.highest-1, uint64(die(t, ProducerWindow)))
					}
					if seq > maxSequence || w.below(seq) {
						continue
					}
					if w.has(seq) != seen[seq] {
						t.Fatalf("has(%d) is wrong, want %v; window %+v", seq, seen[seq], w)
					}
					if !seen[seq] {
						w.add(seq)
						seen[seq] = true
					}
				}
			},
			"": func(t *rapid.T) {
				if w.highest == 0 {
					return
				}
				if !w.valid() || len(w.words) > ProducerWindow/64+1 {
					t.Fatalf("the window is too large or breaks its invariants: %+v", w)
				}
				for seq := w.highest - min(w.highest-1, ProducerWindow-1); seq <= w.highest; seq++ {
					if w.below(seq) || w.has(seq) != seen[seq] {
						t.Fatalf("sequence %d: want it inside the window, with w.has returning %v; window %+v", seq, seen[seq], w)
					}
				}
				if w.highest > ProducerWindow && !w.below(w.highest-ProducerWindow) {
					t.Fatalf("the window is larger than %d", ProducerWindow)
				}
			},
		})
	})
}
