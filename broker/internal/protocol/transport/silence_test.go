package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMaxSilenceCountsFromTheLastRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, beforeBeat := range []time.Duration{0, time.Second, 3 * time.Second} {
			h := Heartbeat{In: 7500 * time.Millisecond, MaxSilence: 15 * time.Second, began: time.Now(), received: 2}
			<-time.After(time.Minute)
			h.noteRead(2)
			read := time.Now()
			for next, isSilent := beforeBeat, false; !isSilent; h.quiet++ {
				<-time.After(next)
				next, isSilent = h.nextBeat(false)
			}
			if got := time.Since(read); got != h.MaxSilence {
				t.Errorf("the connection ends %v after a read that came %v before a beat, want 15s", got, beforeBeat)
			}
		}
	})
}
