package backbone

import (
	"testing"
	"time"
)

// On a busy machine, a frozen leader is replaced before it causes an alert. Its last hello had an offer.
func TestASilentPeerDoesNotBecomeQuiet(t *testing.T) {
	for silence, want := range map[time.Duration]bool{helloEvery: true, overdueAfter + helloEvery: false} {
		b := newBackbone(Config{
			Name: "a", Peers: map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1"}, Handler: newRecorder(),
			Watched: func() ([]string, bool) { return nil, true },
		}.withDefaults())
		now := time.Now()
		b.members.handle(event{kind: eventHello, peer: 1, epoch: 7, heard: b.epoch, quiet: true, via: noDetour}, now.Add(-silence))
		for range 2 {
			b.members.tickQuiet(now, busySilenceFactor*overdueAfter, 0)
			b.members.hello(1, nil)
		}
		if got := b.IsQuiet("b"); got != want {
			t.Errorf("after a silence of %v, IsQuiet = %v, want %v", silence, got, want)
		}
	}
}
