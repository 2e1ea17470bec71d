package mqttstate

import (
	"fmt"
	"slices"
	"testing"
)

func TestAStemLacksTheGeneratedEndOfAnID(t *testing.T) {
	for client, want := range map[string]string{
		"mqttjs_3fa8c2d1": "mqttjs_", "sensor-17-9f3a": "sensor-17-", "paho1234567": "paho", "boiler": "boiler",
		"cam-123e4567-e89b-12d3-a456-426614174000": "cam-", "123e4567-e89b-12d3-a456-426614174000": "",
	} {
		if got := Stem(client); got != want {
			t.Errorf("the stem of %q is %q, want %q", client, got, want)
		}
	}
}

// BenchmarkLists measures the parts of an operator's lists. Only the snapshots hold the topology's lock.
func BenchmarkLists(b *testing.B) {
	var s State
	for i := range 100_000 {
		s.Apply(&Change{Parts: HolderPart, Session: Session{Client: fmt.Sprint(i), Holder: Holder{ID: 1}}})
	}
	for i := range 1_000_000 {
		s.Retain(&Retained{Key: fmt.Sprintf("home.%07d.config", i), Message: []byte("m")})
	}
	b.Run("snapshot of sessions", func(b *testing.B) {
		for b.Loop() {
			_ = slices.AppendSeq(make([]*Session, 0, s.Usage().Sessions), s.Sessions())
		}
	})
	b.Run("snapshot of topics", func(b *testing.B) {
		for b.Loop() {
			s.Matching(0, "#")
		}
	})
	b.Run("level of the tree", func(b *testing.B) {
		for b.Loop() {
			for range Branches(s.Matching(0, "home/+/#"), "home.") {
			}
		}
	})
}
