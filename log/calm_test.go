package log

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTheWriterCalmsDownAfterABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c calm
		began := time.Now()
		look := func() bool {
			<-c.wait()
			return c.look()
		}
		c.wrote(calmBytes)
		if c.wait() != nil {
			t.Fatal("a check is scheduled although the buffers are small")
		}
		c.wrote(10 * calmBytes)
		if c.wait() == nil {
			t.Fatal("no check is scheduled after a burst")
		}
		c.wrote(2 * calmBytes)
		if look() {
			t.Error("the buffers are released while in heavy use")
		}
		c.wait()
		c.wrote(100)
		if !look() || time.Since(began) != 2*calmTime {
			t.Errorf("%v after the burst: want the idle buffers released after exactly 2*calmTime", time.Since(began))
		}
		if c.wait() != nil {
			t.Error("a check is still scheduled after the buffers were released")
		}
	})
}
