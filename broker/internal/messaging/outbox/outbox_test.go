package outbox

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

// In these tests, a delivery is a number.
type (
	testOutbox = Outbox[int, struct{}]
	testBatch  = Batch[int, struct{}]
)

func newOutbox() *testOutbox {
	o := new(testOutbox)
	o.Init(time.Now(), new(sync.Pool))
	return o
}

func take(o *testOutbox, last testBatch) (testBatch, bool) { return o.Take(last, func(bool) {}) }

// text returns an encoder for a word.
func text(word string) func([]byte) []byte {
	return func(dst []byte) []byte { return append(dst, word+" "...) }
}

type textEncoder struct{}

func (textEncoder) AppendAck(dst []byte, _ uint64, _ bool) []byte { return append(dst, "ack "...) }
func (textEncoder) AppendNack(dst []byte, _ uint64) []byte        { return append(dst, "nack "...) }

// shown formats a batch. A delivery appears as "d" plus its message id.
func shown(t *testing.T, b testBatch) string {
	t.Helper()
	var out []string
	control, deliveries := b.Control, b.Deliveries
	for _, s := range b.Segments {
		out = append(out, strings.Fields(string(control[:s.Control]))...)
		for _, d := range deliveries[:s.Deliveries] {
			out = append(out, fmt.Sprint("d", d))
		}
		control, deliveries = control[s.Control:], deliveries[s.Deliveries:]
	}
	if len(control)+len(deliveries) > 0 {
		t.Errorf("%d bytes and %d deliveries are in no segment", len(control), len(deliveries))
	}
	return strings.Join(out, " ")
}

func TestOutboxKeepsTheOrder(t *testing.T) {
	o := newOutbox()
	o.Send(text("consume-ok"))
	o.Lock()
	o.PutDelivery(1)
	o.PutDelivery(2)
	o.Unlock()
	o.Send(text("cancel-ok"))
	o.Send(text("qos-ok"))
	b, ok := take(o, testBatch{})
	if got := shown(t, b); !ok || got != "consume-ok d1 d2 cancel-ok qos-ok" {
		t.Errorf("take returned %q, %v; want all five in the order they were queued", got, ok)
	}
}

func TestOutboxPutsConfirmsBehindReturns(t *testing.T) {
	o := newOutbox()
	ch := &Confirms{Encoder: textEncoder{}}
	o.Lock()
	o.PutConfirms(ch, 1, 3, false)
	o.Unlock()
	o.Send(text("return"))
	o.Lock()
	o.PutConfirms(ch, 4, 4, false)
	o.Unlock()
	b, _ := take(o, testBatch{})
	if got := shown(t, b); got != "return ack" {
		t.Errorf("the batch is %q, want return, then ack", got)
	}
	o.Send(text("qos-ok"))
	if b, _ = take(o, b); shown(t, b) != "qos-ok" {
		t.Errorf("the next batch is %q, want only qos-ok", shown(t, b))
	}
}

func TestOutboxDrainsBeforeEnding(t *testing.T) {
	o := newOutbox()
	o.Send(text("close-ok"))
	o.End()
	o.Send(text("qos-ok"))
	b, ok := take(o, testBatch{})
	if got := shown(t, b); !ok || got != "close-ok" {
		t.Errorf("take returned %q, %v; want close-ok, true", got, ok)
	}
	if _, ok := take(o, b); ok {
		t.Error("take returned another batch after the outbox was ended, want none")
	}
}

func TestOutboxKillWakesEveryone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		o.Lock()
		o.SetBlocked(true, false)
		o.Unlock()
		w := Windows{Monitor: &o.Monitor}
		w.Reserve(&w.Submissions, gateway.MaxInFlightBytes)
		var waiting sync.WaitGroup
		waiting.Go(func() { take(o, testBatch{}) })
		waiting.Go(func() { o.AwaitReadable() })
		waiting.Go(func() { w.Reserve(&w.Submissions, 1) })
		synctest.Wait()
		o.Kill()
		waiting.Wait()
	})
}

// expectReaderWaitsForWriter checks that an overfull outbox holds the reader until its output is written.
func expectReaderWaitsForWriter(t *testing.T, o *testOutbox) {
	t.Helper()
	if !o.checkRead.Load() {
		t.Error("checkRead is not set after the output exceeded MaxControlBytes")
	}
	went := false
	var reader sync.WaitGroup
	reader.Go(func() { o.AwaitReadable(); went = true })
	synctest.Wait()
	if went {
		t.Error("the reader proceeded, want it to wait")
	}
	b, _ := take(o, testBatch{})
	synctest.Wait()
	if went {
		t.Error("the reader proceeded although nothing is written yet")
	}
	go take(o, b) // The next take marks the previous batch as written.
	reader.Wait()
	if o.checkRead.Load() {
		t.Error("checkRead is still set after everything was written")
	}
	o.Kill()
}

func TestReaderWaitsForAClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		returned := strings.Repeat("x", 64<<10)
		for range MaxControlBytes/len(returned) + 1 {
			o.Send(text(returned))
		}
		expectReaderWaitsForWriter(t, o)
	})
}

// Regression test: the outbox grew without bound if a client consumed and cancelled in a loop and
// never read.
func TestReaderWaitsForAClientThatDoesNotReadItsCancelOks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		for range MaxControlBytes/endBytes + 1 {
			o.Lock()
			o.PutEnd(0)
			o.Unlock()
		}
		expectReaderWaitsForWriter(t, o)
	})
}

func TestInFlightIsBoundedInBytesAndCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		w := Windows{Monitor: &o.Monitor}
		w.Reserve(&w.Submissions, gateway.MaxInFlightBytes*3) // An empty window admits an oversized submission.
		departed := make(chan bool)
		go func() { w.Reserve(&w.Submissions, 1); departed <- true }()
		select {
		case <-departed:
			t.Error("a second submission was admitted while a large one is in flight")
		case <-time.After(time.Second):
		}
		o.Lock()
		w.Release(&w.Submissions, gateway.MaxInFlightBytes*3)
		o.Unlock()
		<-departed
		for range gateway.MaxInFlightCount - 1 {
			w.Reserve(&w.Submissions, 1)
		}
		go func() { w.Reserve(&w.Submissions, 1); departed <- true }()
		select {
		case <-departed:
			t.Error("a submission beyond the window's count limit was admitted")
		case <-time.After(time.Second):
		}
		o.Lock()
		w.Release(&w.Submissions, 1)
		o.Unlock()
		<-departed
	})
}

func TestIdleOutboxFreesItsBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		o.Send(text(strings.Repeat("x", 1<<20)))
		o.Lock()
		for range 1000 {
			o.PutDelivery(0)
		}
		o.Unlock()
		b, _ := take(o, testBatch{})
		go take(o, b)
		synctest.Wait()
		o.Lock()
		kept := cap(o.next.Control) + cap(o.next.Deliveries)
		o.Unlock()
		if kept > idleControl+IdleDeliveries {
			t.Errorf("the idle outbox keeps a capacity of %d, want at most %d", kept, idleControl+IdleDeliveries)
		}
		o.Kill()
	})
}

func TestAWriterRestsOnlyWhileItHasLittleToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written bytes.Buffer
		o := newOutbox()
		o.StartWriter(func() {
			for b, ok := take(o, testBatch{}); ok; b, ok = take(o, b) {
				written.Write(b.Control)
			}
		})
		send := func(batches int, wantRest bool) {
			t.Helper()
			written.Reset()
			for range batches {
				o.Send(text("a"))
				synctest.Wait()
			}
			if written.Len() != 2*batches || o.writer.isResting != wantRest {
				t.Errorf("wrote %q and rests: %v, want %d words and %v", &written, o.writer.isResting, batches, wantRest)
			}
		}
		send(2, true)
		send(20, false)
		<-time.After(time.Minute)
		send(1, true)
		o.End()
		o.RetryHeldBack()
		o.writer.running.Wait()
	})
}

func TestAClientThatDoesNotReadWaitsForFurtherConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox()
		o.Send(text("unread"))
		batch, _ := take(o, testBatch{})
		for range maxUnreadConsumers {
			o.AwaitReadable()
			o.CountUnreadConsumer()
		}
		goesOn := make(chan bool, 1)
		go func() { goesOn <- o.AwaitReadable() }()
		synctest.Wait()
		if !o.MustPause() || len(goesOn) > 0 {
			t.Error("the reader goes on, want it to wait for the batch")
		}
		o.Send(text("next"))
		take(o, batch)
		<-goesOn
	})
}
