package log

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTheWriterReleasesItsBuffersAfterABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c idleDetector
		began := time.Now()
		shouldRelease := func() bool {
			<-c.wait()
			return c.shouldRelease()
		}
		c.wrote(idleBytes)
		if c.wait() != nil {
			t.Fatal("an idle check is scheduled although the buffers are small")
		}
		c.wrote(10 * idleBytes)
		if c.wait() == nil {
			t.Fatal("no idle check is scheduled after a burst")
		}
		c.wrote(2 * idleBytes)
		if shouldRelease() {
			t.Error("the buffers are released while in heavy use")
		}
		c.wait()
		c.wrote(100)
		if !shouldRelease() || time.Since(began) != 2*idleTime {
			t.Errorf("the time since the burst is %v; want the idle buffers to be released after exactly 2*idleTime", time.Since(began))
		}
		if c.wait() != nil {
			t.Error("an idle check is still scheduled after the buffers were released")
		}
	})
}
