package mqttstate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// The words include bytes below and above the dot, and words that begin with one another.
var someWords = []string{"", "a", "a-", "a\x00", "ab", "b", "-", "*", "#"}

func randomKey(random *rand.Rand, from []string) string {
	words := make([]string, 1+random.IntN(4))
	for i := range words {
		words[i] = from[random.IntN(len(from))]
	}
	return strings.Join(words, ".")
}

func randomPattern(random *rand.Rand) string {
	key := randomKey(random, []string{"", "a", "a-", "ab", "b", "c", "*", "*", "*"})
	return []string{key, key, key + ".#", key + ".#", "#"}[random.IntN(5)]
}

func TestRetainedMessagesBehaveAsTheirModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var s State
	model, mostPages := map[string]*Retained{}, 0
	for round := range 300 {
		pattern := randomPattern(random)
		var want []*Retained
		for _, key := range slices.SortedFunc(maps.Keys(model), byWords) {
			if matches(split(pattern), split(key)) {
				want = append(want, model[key])
			}
		}
		snapshot := s.Retained(pattern)
		for range 20 {
			m := &Retained{Key: randomKey(random, someWords), Expires: int64(round + random.IntN(200))}
			delete(model, m.Key)
			if random.IntN(4) > 0 {
				m.Message = []byte("m")
				model[m.Key] = m
			}
			s.Retain(m)
			if got := s.RetainedAt(m.Key); got != model[m.Key] {
				t.Fatalf("the key %q has %v, want %v", m.Key, got, model[m.Key])
			}
		}
		if round%50 == 49 {
			s.Expire(int64(round))
			maps.DeleteFunc(model, func(_ string, m *Retained) bool { return m.Expires != 0 && m.Expires <= int64(round) })
		}
		if got := slices.Collect(snapshot); !slices.Equal(got, want) {
			t.Fatalf("round %d: the snapshot of %q has %d messages, want the %d from before the changes", round, pattern, len(got), len(want))
		}
		mostPages = max(mostPages, len(s.retained))
	}
	for key := range model {
		s.Retain(&Retained{Key: key})
	}
	if len(s.retained) > 0 || s.Usage() != (Usage{}) || mostPages < 5 {
		t.Errorf("%d of %d pages remain with the usage %v, want none of at least 5", len(s.retained), mostPages, s.Usage())
	}
}

func heapInUse() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestARetainedMessageTakesLittleBesideItsPayload(t *testing.T) {
	const topics, payload, most = 20_000, 600, 800
	var s State
	before := heapInUse()
	for i := range topics {
		s.Retain(&Retained{Key: fmt.Sprintf("homeassistant.sensor.device%d.temperature.config", i), Message: make([]byte, payload)})
	}
	used, estimated := (heapInUse()-before)/topics, s.Usage().RetainedBytes/topics
	if used > estimated || estimated > most {
		t.Errorf("a message takes %d bytes and counts as %d, want it to count as at least its use and at most %d", used, estimated, most)
	}
}
