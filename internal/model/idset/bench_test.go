package idset

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func BenchmarkAcksInRandomOrder(b *testing.B) {
	for _, n := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			order := rand.New(rand.NewPCG(1, 0)).Perm(n)
			for b.Loop() {
				var s Set
				s.AddWhole(entry.Range{First: 1, Last: entry.MessageID(n)})
				for _, i := range order {
					s.Remove(entry.Range{First: entry.MessageID(i + 1), Last: entry.MessageID(i + 1)})
				}
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/ack")
		})
	}
}

// One operation is a delivery and an ack. With two consumers, each channel gets every other id.
func BenchmarkAcksInOrder(b *testing.B) {
	for _, c := range []struct{ consumers, prefetch entry.MessageID }{{1, 1}, {1, 1000}, {2, 1000}} {
		b.Run(fmt.Sprintf("consumers=%d/prefetch=%d", c.consumers, c.prefetch), func(b *testing.B) {
			b.ReportAllocs()
			var s Set
			for id := entry.MessageID(1); b.Loop(); id += c.consumers {
				s.Add(id + c.consumers*(c.prefetch-1))
				s.Remove(entry.Range{First: id, Last: id})
			}
		})
	}
}
