package queue

import (
	"fmt"
	"math"
	"testing"
	"time"
)

func TestRetentionUsedReachesOneWhenAMessageIsRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		settings Settings
		want     string // for offset 0, after each message
	}{
		"no limit":       {streaming(chunkBytes, math.MaxUint64, 0), "[0.00 0.00 0.00 0.00 0.00 0.00]"},
		"size":           {streaming(chunkBytes, 3*chunkBytes, 0), "[0.25 0.50 0.75 1.00 1.00 1.00]"},
		"large segments": {streaming(5*chunkBytes, 1, 0), "[0.20 0.40 0.60 0.80 1.00 1.00]"},
		"age":            {streaming(chunkBytes, math.MaxUint64, 4*time.Second), "[0.00 0.25 0.50 0.75 1.00 1.00]"},
	} {
		s := sideWith(c.settings)
		var got []float64
		for i := range uint64(6) {
			s.apply(time.Duration(i+1)*time.Second, appended(1, "", i))
			used := s.m.Streams().RetentionUsed(1, []uint64{0, i + 1}, s.m.Now())
			got = append(got, used[0])
			if used[1] != 0 {
				t.Errorf("%s: got %v for a reader at the end, want 0", name, used[1])
			}
		}
		if text := fmt.Sprintf("%.2f", got); text != c.want {
			t.Errorf("%s: got %s, want %s", name, text, c.want)
		}
	}
}
