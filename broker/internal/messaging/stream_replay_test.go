package messaging

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// chunkMessages is the number of messages in each chunk of a madeStream. They fill several limited batches.
const chunkMessages = 3 * streams.ReplayBatch

// madeStream makes one chunk for each read. Publishers add "growth" messages meanwhile.
type madeStream struct {
	streams.Reader
	next, end, growth uint64
	read              int // bytes
}

func (*madeStream) Await(context.Context) error { return nil }
func (s *madeStream) End() uint64               { return s.end }
func (s *madeStream) Rewind(offset uint64)      { s.next = offset - offset%chunkMessages }

func (s *madeStream) Read(context.Context, []byte) ([]byte, error) {
	var b chunks.Builder
	for range chunkMessages {
		b.Add(chunks.Entry{0, 0, 0, 0}, nil, 1)
	}
	c := b.Seal(s.next, 0)
	s.next, s.end, s.read = c.Next(), s.end+s.growth, s.read+len(c)
	return c, nil
}

// readMade lets a pump deliver so many messages to a writer that takes no time. It returns the work, in bytes.
func readMade(t *testing.T, service *Service, s *madeStream, messages uint64) int {
	c := newClient(service, nil)
	c.streamReads = make(chan struct{}, maxStreamReads)
	r := &streamConsumer{written: make(chan struct{}, 1), context: t.Context()}
	r.credit.Store(int64(messages))
	next, until := s.next, s.next+messages
	var writing sync.WaitGroup
	writing.Go(func() {
		for out, ok := take(c, outgoing{}); ok; out, ok = take(c, out) {
			for _, d := range out.Deliveries {
				if d.message != entry.MessageID(next) {
					t.Errorf("got the offset %d, want %d", d.message, next)
				}
				next++
			}
			signal(r.written)
		}
	})
	(&consumer{channel: testChannel(c), stream: r}).pumpFrom(s, 0).run(t.Context(), until)
	c.outbox.Kill()
	writing.Wait()
	if next != until {
		t.Errorf("the deliveries end at offset %d, want %d", next, until)
	}
	return s.read + int(messages)*streams.DeliveryBytes
}

// testRate is the rate of all processors together.
const testRate = 16 << 20

func withQueues(enqueues func() uint64) *Service {
	return &Service{replays: streams.Replays{Enqueues: enqueues, Rate: testRate / int64(runtime.GOMAXPROCS(0))}}
}

// withBusyQueues returns a service whose queues get messages all the time.
func withBusyQueues() *Service {
	var enqueues atomic.Uint64
	return withQueues(func() uint64 { return enqueues.Add(1) })
}

// limitedTime returns the time that the limit allows for the work.
func limitedTime(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / testRate
}

func TestReplaysShareALimitedRateWhileQueuesAreUsed(t *testing.T) {
	const length, removed = 100 * chunkMessages, 1000 * chunkMessages
	for name, made := range map[string][]madeStream{
		"one reader":            {{end: length}},
		"three readers":         {{end: length}, {end: length}, {end: length}},
		"behind slow publishes": {{end: length, growth: chunkMessages / streams.ReplayLead / 4}},
		"after a retention":     {{next: removed, end: removed + length}},
	} {
		synctest.Test(t, func(t *testing.T) {
			service, began, done := withBusyQueues(), time.Now(), make(chan int)
			for i := range made {
				go func() { done <- readMade(t, service, &made[i], length) }()
			}
			work := 0
			for range made {
				work += <-done
			}
			if took, want := time.Since(began), limitedTime(work); took > want*21/20 || took < want*9/10 {
				t.Errorf("%s: the replay took %v, want about %v", name, took, want)
			}
		})
	}
}

func TestTheTotalsCountAReplaysPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const length = 10 * chunkMessages
		service, began := withBusyQueues(), time.Now()
		readMade(t, service, &madeStream{end: length}, length)
		service.connections = new(connections)
		var totals figures.Totals
		service.Count(&totals)
		if want := time.Since(began).Seconds(); totals.ReplayPauses != want || want == 0 { // Only pauses take time here.
			t.Errorf("got pauses of %v s, want %v s, and more than 0", totals.ReplayPauses, want)
		}
	})
}

func TestOtherReadersOfStreamsNeverPause(t *testing.T) {
	const length, removed = 100 * chunkMessages, 1000 * chunkMessages
	for name, c := range map[string]struct {
		service *Service
		stream  madeStream
	}{
		"the queues were used only earlier": {withQueues(func() uint64 { return 7 }), madeStream{end: length}},
		"the limit is off":                  {&Service{replays: streams.Replays{Enqueues: withBusyQueues().replays.Enqueues, Rate: -1}}, madeStream{end: length}},
		"the messages are new":              {withBusyQueues(), madeStream{end: chunkMessages}},
		"the publishers are fast":           {withBusyQueues(), madeStream{end: length, growth: chunkMessages / 2}},
		"and retention has removed much":    {withBusyQueues(), madeStream{next: removed, end: removed + length, growth: chunkMessages / 2}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			readMade(t, c.service, &c.stream, length)
			if time.Since(began) != 0 {
				t.Errorf("%s: the reader paused for %v, want no pause", name, time.Since(began))
			}
		})
	}
}
