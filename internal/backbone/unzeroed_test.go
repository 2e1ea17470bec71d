package backbone

import (
	"runtime"
	"testing"
)

// Allocations of any size don't overlap, and survive a garbage collection.
func TestUnzeroedMemory(t *testing.T) {
	var all [][]byte
	for _, size := range []int{0, 1, 7, 8, 9, 33, 4096, 32<<10 - 1, 32 << 10, 32<<10 + 1, 1<<20 + 3} {
		for range 3 {
			b := unzeroed(size)
			if len(b) != size || cap(b) != size {
				t.Fatalf("%d bytes with room for %d, want %d", len(b), cap(b), size)
			}
			for k := range b {
				b[k] = byte(len(all))
			}
			all = append(all, b)
		}
		runtime.GC()
	}
	for n, b := range all {
		for k := range b {
			if b[k] != byte(n) {
				t.Fatalf("byte %d of %d was written over", k, len(b))
			}
		}
	}
}

func BenchmarkUnzeroed(b *testing.B) {
	const size = 384 << 10
	var kept [64][]byte
	for name, f := range map[string]func(int) []byte{"unzeroed": unzeroed, "make": func(n int) []byte { return make([]byte, n) }} {
		b.Run(name, func(b *testing.B) {
			for k := range b.N {
				kept[k%len(kept)] = f(size)
			}
		})
	}
}
