package backbone

import (
	"testing"
	"time"
)

func TestABusyBrokerToleratesALongerSilence(t *testing.T) {
	for pauses, tolerated := range []time.Duration{time.Second, time.Second, 3 * time.Second} {
		now := time.Unix(1000, 0)
		p := peer{up: true, heardAt: now}
		for range pauses {
			now = now.Add(time.Second)
			p.tick(now, time.Second, time.Second)
		}
		now = now.Add(tolerated)
		if p.tick(now, 0, time.Second).down || !p.tick(now.Add(tickEvery), 0, time.Second).down {
			t.Errorf("after %d pauses of this broker, want the peer to count as down as soon as it has been silent for more than %v", pauses, tolerated)
		}
	}
}

func TestABusyBrokerWaitsLongerBeforeItAlerts(t *testing.T) {
	now, m := time.Unix(1000, 0), &membership{}
	others := []uint8{1, 2}
	m.peers[2].paused = [2]time.Time{now, now}
	if got := m.patience(now, others); got != 750*time.Millisecond {
		t.Errorf("a busy broker waits for %v, want 750ms", got)
	}
	if got := m.patience(now.Add(busyFor), others); got != 250*time.Millisecond {
		t.Errorf("afterwards it waits for %v, want 250ms", got)
	}
}
