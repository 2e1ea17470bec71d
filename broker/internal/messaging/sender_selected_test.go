package messaging

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
)

// backendAtLevel is a cluster with a given format level.
type backendAtLevel struct {
	fakes.Backend
	level uint64
}

func (b *backendAtLevel) FormatLevel() uint64 { return b.level }

func TestBCCKeysAreStoredOnlyWhenAllBrokersHideThem(t *testing.T) {
	for level, want := range map[uint64]bool{1: false, 2: true} {
		s := newTestService(nil, nil)
		s.metadata = &backendAtLevel{level: level}
		stored := s.withBCC([]byte{0, 0}, []string{"secret"})
		if got := bytes.Contains(stored, []byte("secret")); got != want {
			t.Errorf("format level %d: keys stored = %t, want %t", level, got, want)
		}
	}
}
