package history

import (
	"math/rand/v2"
	"slices"
	"testing"
)

var span = Span{Recent: 20, Every: 4, Long: 30}

// The series is compared with a model that keeps all rows.
func TestASeriesReturnsTheAddedRows(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		row := []uint64{random.Uint64(), 0, 7}
		since := int64(random.IntN(1000))
		rows := map[int64][]uint64{since: slices.Clone(row), since / span.Every * span.Every: slices.Clone(row)}
		s := NewSeries(span, since, row)
		now := since
		for range random.IntN(400) {
			missing := int64(0)
			if random.IntN(50) == 0 {
				missing = random.Int64N(100)
			}
			for range missing { // Simulate ticks that the broker missed while it was paused.
				now++
				rows[now] = slices.Clone(row)
			}
			now++
			if busy := random.IntN(3) > 0; busy {
				row[random.IntN(3)] += random.Uint64N(1000) - 300
			}
			rows[now] = slices.Clone(row)
			s.Add(span, now, row)
		}
		for _, from := range []int64{now - 5, now - span.Recent + 1, now - 60, now - span.Every*span.Long + 1} {
			found := 0
			s.Each(span, from, now, func(tick int64, got []uint64) {
				if want := rows[tick]; !slices.Equal(got, want) || tick < from/span.Every*span.Every {
					t.Fatalf("seed %d: the row of tick %d (range %d to %d) is %v, want %v", seed, tick, from, now, got, want)
				}
				found++
			})
			want := 0
			for tick := range rows {
				recent := tick > now-span.Recent
				if (recent && tick >= max(from, since)) || (!recent && from <= now-span.Recent && tick%span.Every == 0 && tick > from-span.Every) {
					want++
				}
			}
			if found != want {
				t.Fatalf("seed %d: got %d rows for ticks %d to %d of a series that began at tick %d, want %d rows", seed, found, from, now, since, want)
			}
		}
	}
}

func TestUnchangedRowsTakeNoMemory(t *testing.T) {
	day := Span{Recent: 120, Every: 12, Long: 1440}
	idle, busy := NewSeries(day, 0, make([]uint64, 13)), NewSeries(day, 0, make([]uint64, 13))
	row := make([]uint64, 13)
	for tick := range int64(2 * 1440 * 12) {
		idle.Add(day, tick+1, make([]uint64, 13))
		for i := range 5 {
			row[i] += 10_000 + uint64(tick%7)
		}
		busy.Add(day, tick+1, row)
	}
	if idle.Size() > 300 || busy.Size() > 40_000 || idle.Changed() != 0 {
		t.Errorf("an idle series takes %d bytes and a busy one %d, want at most 300 and 40,000, and no change in the idle one", idle.Size(), busy.Size())
	}
}
