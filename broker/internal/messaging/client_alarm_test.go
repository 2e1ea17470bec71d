package messaging

import (
	"sync"
	"testing"
	"time"
)

func newOutput() *output {
	o := new(output)
	o.Init(time.Now(), new(sync.Pool))
	return o
}

func TestAnAlarmBlocksOnlyAClientThatPublishesDuringIt(t *testing.T) {
	a := clientAlarm{outbox: newOutput(), peer: textPeer{}}
	begin, end := func() { a.block("low on disk") }, func() { a.block("") }
	for i, step := range []struct {
		do   func()
		want BlockState
	}{{a.expectPublish, NoAlarm}, {begin, Blocking}, {a.expectPublish, Blocked}, {end, NoAlarm}, {begin, Blocking}, {a.blockAtEachAlarm, Blocked}} {
		step.do()
		if got := a.blockState(); got != step.want {
			t.Fatalf("after step %d, the client is %s, want %s", i, got, step.want)
		}
		if step.want != Blocked {
			a.outbox.AwaitReadable() // This must not wait.
		} else if !a.outbox.MustPause() {
			t.Errorf("after step %d, the reader goes on, want it to pause", i)
		}
	}
}
