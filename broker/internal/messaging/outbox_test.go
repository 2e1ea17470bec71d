package messaging

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

func newOutbox() *outbox { return &newClient(newTestService(nil, nil), nil).outbox }

func (o *outbox) sendText(s string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.put(text(s))
}

// shown formats a batch. A delivery appears as "d" plus its message id.
func shown(t *testing.T, b outgoing) string {
	t.Helper()
	var out []string
	control, deliveries := b.control, b.deliveries
	for _, s := range b.segments {
		out = append(out, strings.Fields(string(control[:s.control]))...)
		for _, d := range deliveries[:s.deliveries] {
			out = append(out, fmt.Sprint("d", d.message))
		}
		control, deliveries = control[s.control:], deliveries[s.deliveries:]
	}
	if len(control)+len(deliveries) > 0 {
		t.Errorf("%d bytes and %d deliveries are in no segment", len(control), len(deliveries))
	}
	return strings.Join(out, " ")
}

func TestOutboxKeepsTheOrder(t *testing.T) {
	o := newOutbox()
	o.sendText("consume-ok")
	o.mu.Lock()
	o.putDelivery(delivery{message: 1})
	o.putDelivery(delivery{message: 2})
	o.mu.Unlock()
	o.sendText("cancel-ok")
	o.sendText("qos-ok")
	b, ok := o.take(outgoing{})
	if got := shown(t, b); !ok || got != "consume-ok d1 d2 cancel-ok qos-ok" {
		t.Errorf("take returned %q, %v; want all five in the order they were queued", got, ok)
	}
}

func TestOutboxPutsConfirmsBehindReturns(t *testing.T) {
	o := newOutbox()
	ch := &Channel{sink: textPeer{}}
	o.mu.Lock()
	o.putConfirms(ch, 1, 3, false)
	o.mu.Unlock()
	o.sendText("return")
	o.mu.Lock()
	o.putConfirms(ch, 4, 4, false)
	o.mu.Unlock()
	b, _ := o.take(outgoing{})
	if got := shown(t, b); got != "return ack" {
		t.Errorf("the batch is %q, want return, then ack", got)
	}
	o.sendText("qos-ok")
	if b, _ = o.take(b); shown(t, b) != "qos-ok" {
		t.Errorf("the next batch is %q, want only qos-ok", shown(t, b))
	}
}

func TestOutboxSendsHeartbeatsOnlyWhenIdle(t *testing.T) {
	c := newClient(newTestService(nil, nil), nil)
	c.SendHeartbeat()
	c.SendHeartbeat()
	b, _ := c.outbox.take(outgoing{})
	if got := shown(t, b); got != "heartbeat" {
		t.Errorf("the batch is %q, want one heartbeat", got)
	}
}

func TestOutboxDrainsBeforeEnding(t *testing.T) {
	o := newOutbox()
	o.sendText("close-ok")
	o.end()
	o.sendText("qos-ok")
	b, ok := o.take(outgoing{})
	if got := shown(t, b); !ok || got != "close-ok" {
		t.Errorf("take returned %q, %v; want close-ok, true", got, ok)
	}
	if _, ok := o.take(b); ok {
		t.Error("take returned another batch after the outbox was ended, want none")
	}
}

func TestOutboxKillWakesEveryone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(newTestService(nil, nil), nil)
		o := &c.outbox
		c.outbox.block("low on memory")
		c.outbox.setPublishing()
		o.reserve(&o.mu.submissions, gateway.MaxInFlightBytes)
		var waiting sync.WaitGroup
		waiting.Go(func() { o.take(outgoing{}) })
		waiting.Go(func() { o.awaitReadable() })
		waiting.Go(func() { o.reserve(&o.mu.submissions, 1) })
		synctest.Wait()
		o.kill()
		waiting.Wait()
	})
}

// expectReaderWaitsForWriter checks that an overfull outbox holds the reader until its output is written.
func expectReaderWaitsForWriter(t *testing.T, o *outbox) {
	t.Helper()
	if !o.checkRead.Load() {
		t.Error("checkRead is not set after the output exceeded maxControlBytes")
	}
	went := false
	var reader sync.WaitGroup
	reader.Go(func() { o.awaitReadable(); went = true })
	synctest.Wait()
	if went {
		t.Error("the reader proceeded, want it to wait")
	}
	b, _ := o.take(outgoing{})
	synctest.Wait()
	if went {
		t.Error("the reader proceeded although nothing is written yet")
	}
	go o.take(b) // The next take marks the previous batch as written.
	reader.Wait()
	if o.checkRead.Load() {
		t.Error("checkRead is still set after everything was written")
	}
	o.kill()
}

func TestReaderWaitsForAClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		returned := strings.Repeat("x", 64<<10)
		for range maxControlBytes/len(returned) + 1 {
			o.sendText(returned)
		}
		expectReaderWaitsForWriter(t, o)
	})
}

// Regression test: the outbox grew without bound if a client consumed and cancelled in a loop and
// never read.
func TestReaderWaitsForAClientThatDoesNotReadItsCancelOks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		for range maxControlBytes/endBytes + 1 {
			o.mu.Lock()
			o.putDelivery(delivery{isEnd: true})
			o.mu.Unlock()
		}
		expectReaderWaitsForWriter(t, o)
	})
}

func TestInFlightIsBoundedInBytesAndCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		o.reserve(&o.mu.submissions, gateway.MaxInFlightBytes*3) // An empty window admits an oversized submission.
		departed := make(chan bool)
		go func() { o.reserve(&o.mu.submissions, 1); departed <- true }()
		select {
		case <-departed:
			t.Error("a second submission was admitted while a large one is in flight")
		case <-time.After(time.Second):
		}
		o.mu.Lock()
		o.release(&o.mu.submissions, gateway.MaxInFlightBytes*3)
		o.mu.Unlock()
		<-departed
		for range gateway.MaxInFlightCount - 1 {
			o.reserve(&o.mu.submissions, 1)
		}
		go func() { o.reserve(&o.mu.submissions, 1); departed <- true }()
		select {
		case <-departed:
			t.Error("a submission beyond the window's count limit was admitted")
		case <-time.After(time.Second):
		}
		o.mu.Lock()
		o.release(&o.mu.submissions, 1)
		o.mu.Unlock()
		<-departed
	})
}

func TestIdleOutboxFreesItsBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		o.sendText(strings.Repeat("x", 1<<20))
		o.mu.Lock()
		for range 1000 {
			o.putDelivery(delivery{})
		}
		o.mu.Unlock()
		b, _ := o.take(outgoing{})
		go o.take(b)
		synctest.Wait()
		o.mu.Lock()
		kept := cap(o.mu.next.control) + cap(o.mu.next.deliveries)
		o.mu.Unlock()
		if kept > idleControl+idleDeliveries {
			t.Errorf("the idle outbox keeps a capacity of %d, want at most %d", kept, idleControl+idleDeliveries)
		}
		o.kill()
	})
}

func TestAWriterRestsOnlyWhileItHasLittleToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written bytes.Buffer
		c := newClient(newTestService(nil, nil), &written)
		c.Start(t.Context())
		send := func(batches int, wantRest bool) {
			t.Helper()
			written.Reset()
			for range batches {
				c.Send(text("a"))
				synctest.Wait()
			}
			if written.Len() != 2*batches || c.outbox.mu.rests != wantRest {
				t.Errorf("wrote %q and rests: %v, want %d words and %v", &written, c.outbox.mu.rests, batches, wantRest)
			}
		}
		send(2, true)
		send(20, false)
		<-time.After(time.Minute)
		send(1, true)
		c.outbox.end()
		c.outbox.recheckStale()
		c.outbox.writer.Wait()
	})
}

func TestAClientThatDoesNotReadWaitsForFurtherConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &newClient(newTestService(nil, nil), nil).outbox
		o.send(text("unread"))
		batch, _ := o.take(outgoing{})
		for range crowdedShare {
			o.awaitReadable()
			o.countUnreadConsumer()
		}
		goesOn := make(chan bool, 1)
		go func() { goesOn <- o.awaitReadable() }()
		synctest.Wait()
		if !o.mustPause() || len(goesOn) > 0 {
			t.Error("the reader goes on, want it to wait for the batch")
		}
		o.send(text("next"))
		o.take(batch)
		<-goesOn
	})
}

func TestAnEndingConnectionCountsOnce(t *testing.T) {
	var ends atomic.Int64
	c := newClient(newTestService(nil, nil), nil)
	for i, step := range []struct {
		do   func()
		want int64
	}{{func() { c.CountEndIn(&ends) }, 0}, {c.NoticeHangup, 1}, {c.outbox.beginEnd, 1}, {func() { c.CountEndIn(nil) }, 0}} {
		step.do()
		if got := ends.Load(); got != step.want {
			t.Errorf("after step %d, the counter is %d, want %d", i, got, step.want)
		}
	}
}
