package queue

import (
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// check checks a table's invariants.
func (t *table[V]) check(fail func(string, ...any)) {
	var zero V
	total := 0
	previous, started := uint64(0), false
	for i, c := range t.chunks {
		live := 0
		if len(c.keys) != len(c.vals) || c.live <= 0 || cap(c.keys) != minChunk<<classOf(cap(c.keys)) || cap(c.keys) > maxChunk || cap(c.vals) != cap(c.keys) {
			fail("chunk %d breaks a size invariant: %d keys, %d values, %d live keys, capacity %d", i, len(c.keys), len(c.vals), c.live, cap(c.keys))
		}
		if started && c.base <= previous {
			fail("chunk %d: its base %d is not above the previous key %d", i, c.base, previous)
		}
		for slot := range c.keys {
			if key := c.key(slot); started && key <= previous {
				fail("chunk %d: key %d is not above the previous key %d", i, key, previous)
			} else {
				previous, started = key, true
			}
			if c.vals[slot] != zero {
				live++
			}
		}
		if live != c.live || c.vals[c.first] == zero {
			fail("chunk %d: counted %d live keys, want %d, and slot %d must be live", i, live, c.live, c.first)
		}
		for slot := range c.first {
			if c.vals[slot] != zero {
				fail("chunk %d: slot %d is live, but the first live slot should be %d", i, slot, c.first)
			}
		}
		total += live
	}
	if total != t.live {
		fail("counted %d live keys, want %d", total, t.live)
	}
}

func chunkContent(chunks []*chunk[uint32]) map[uint64]uint32 {
	all := map[uint64]uint32{}
	for _, c := range chunks {
		for slot := range c.keys {
			if c.vals[slot] != 0 {
				all[c.key(slot)] = c.vals[slot]
			}
		}
	}
	return all
}

// The test compares a table with a map, and checks that earlier snapshots don't change.
func TestTableIsASortedMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spread := rapid.SampledFrom([]uint64{1, 1, 3, 1000, 1 << 31, 1 << 40}).Draw(t, "spread")
		key := rapid.Custom(func(t *rapid.T) uint64 { return rapid.Uint64Range(0, 2000).Draw(t, "key") * spread })
		var spare pool[uint32]
		tab := table[uint32]{pool: &spare}
		model := map[uint64]uint32{}
		type image struct {
			chunks []*chunk[uint32]
			want   map[uint64]uint32
		}
		var images []image
		newest := uint64(0)
		del := func(first, last uint64) {
			tab.deleteRange(first, last, func(k uint64, v uint32) {
				if model[k] != v || k < first || k > last {
					t.Fatalf("deleteRange removed key %d with value %d, want a key in the range with value %d", k, v, model[k])
				}
				delete(model, k)
			})
			for k := range model {
				if k >= first && k <= last {
					t.Fatalf("key %d remains after deleting %d…%d", k, first, last)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				for range rapid.IntRange(1, 400).Draw(t, "n") {
					newest += spread
					tab.put(newest, uint32(newest)|1)
					model[newest] = uint32(newest) | 1
				}
			},
			"put": func(t *rapid.T) {
				k, v := key.Draw(t, "k"), rapid.Uint32Range(1, 9).Draw(t, "v")
				tab.put(k, v)
				model[k] = v
				newest = max(newest, k)
			},
			"putRun": func(t *rapid.T) {
				k := key.Draw(t, "k")
				for i := range uint64(rapid.IntRange(1, 300).Draw(t, "n")) {
					tab.put(k+i*7, 5)
					model[k+i*7] = 5
					newest = max(newest, k+i*7)
				}
			},
			"floor": func(t *rapid.T) {
				k, want := key.Draw(t, "k"), uint32(0)
				below := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(other uint64) bool { return other > k })
				if len(below) > 0 {
					want = model[below[len(below)-1]]
				}
				if v, ok := tab.floor(k); v != want || ok != (want != 0) {
					t.Fatalf("floor(%d) = %d, want %d", k, v, want)
				}
			},
			"delete": func(t *rapid.T) { k := key.Draw(t, "k"); del(k, k) },
			"deleteRange": func(t *rapid.T) {
				a, b := key.Draw(t, "a"), key.Draw(t, "b")
				del(min(a, b), max(a, b))
			},
			"deleteMost": func(t *rapid.T) {
				keep := rapid.Uint64Range(2, 300).Draw(t, "keep")
				for i, k := range slices.Sorted(maps.Keys(model)) {
					if uint64(i)%keep != 0 {
						del(k, k)
					}
				}
			},
			"front": func(t *rapid.T) {
				for range rapid.IntRange(1, 200).Draw(t, "n") {
					if k, _, ok := tab.next(0); ok {
						del(k, k)
					}
				}
			},
			"update": func(t *rapid.T) {
				a, b := key.Draw(t, "a"), key.Draw(t, "b")
				tab.update(min(a, b), max(a, b), func(k uint64, v *uint32) bool {
					if model[k] != *v {
						t.Fatalf("table.update passed key %d with value %d, want %d", k, *v, model[k])
					}
					*v += 2
					model[k] += 2
					return true
				})
			},
			"snapshot": func(t *rapid.T) {
				images = append(images, image{tab.snapshot(), maps.Clone(model)})
			},
			"drop": func(t *rapid.T) {
				if rapid.IntRange(0, 9).Draw(t, "rarely") == 0 {
					tab.clear()
					clear(model)
				}
			},
			"": func(t *rapid.T) {
				tab.check(t.Fatalf)
				k := key.Draw(t, "look")
				if v, ok := tab.get(k); v != model[k] || ok != (model[k] != 0) {
					t.Fatalf("get(%d) = %d, %v, want %d", k, v, ok, model[k])
				}
				if p := tab.ref(k); (p != nil) != (model[k] != 0) {
					t.Fatalf("ref(%d) = %v, want nil exactly if the key is absent", k, p)
				}
				absent := k
				for model[absent] != 0 {
					absent-- // If 0 is a key, this wraps around.
				}
				if got := tab.highestGap(k); got != absent {
					t.Fatalf("highestGap(%d) = %d, want %d", k, got, absent)
				}
				want, found := uint64(math.MaxUint64), false
				for have := range model {
					if have >= k && have <= want {
						want, found = have, true
					}
				}
				if got, v, ok := tab.next(k); ok != found || (ok && (got != want || v != model[want])) {
					t.Fatalf("next(%d) = %d, %v, want %d, %v", k, got, ok, want, found)
				}
				n := 0
				last := uint64(0)
				tab.each(0, func(k uint64, v uint32) bool {
					if model[k] != v || (n > 0 && k <= last) {
						t.Fatalf("table.each passed key %d with value %d after key %d, want ascending keys and value %d", k, v, last, model[k])
					}
					last = k
					n++
					return true
				})
				if n != len(model) || n != tab.live || (n > 0 && tab.maxKey() < last) {
					t.Fatalf("table.each visited %d keys and maxKey is %d, want %d keys, none above maxKey", n, tab.maxKey(), len(model))
				}
			},
		})
		for i, im := range images {
			if !maps.Equal(chunkContent(im.chunks), im.want) {
				t.Fatalf("snapshot %d changed", i)
			}
		}
	})
}
