package client_test

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var stream = client.Queue{Name: "q", Type: client.StreamQueue}

// pull returns a function that waits for the next record of the stream "q".
func pull(t *testing.T, c *client.Client, config client.ReaderConfig) func() (*client.Record, error) {
	next, stop := iter.Pull2(c.Read(deadline(t), "q", config))
	t.Cleanup(stop)
	return func() (*client.Record, error) {
		r, err, ok := next()
		if !ok {
			err = errors.New("the reader has ended")
		}
		return r, err
	}
}

func TestAReaderContinuesWithoutAGapOrARepeat(t *testing.T) {
	parallel(t)
	url := start(t)
	p, proxied := newProxy(t, url)
	direct := dial(t, url, quick())
	declare(t, direct, stream)
	publish(t, direct, "q", strings.Fields("0 1 2 3 4 5 6 7 8 9 10 11")...)
	next := pull(t, dial(t, proxied, logged(t)), client.ReaderConfig{From: client.AtOffset(1), Prefetch: 2})
	for want := 1; want < 12; want++ {
		if r, err := next(); err != nil || string(r.Body) != fmt.Sprint(want) || r.Missed != 0 {
			t.Fatalf("got %+v and error %v, want message %d", r, err, want)
		}
		if want%4 == 1 {
			p.Cut()
		}
	}
}

func TestAReaderFromNextMissesNothingBeforeItsFirstMessage(t *testing.T) {
	parallel(t)
	if *onRabbitMQ {
		t.Skip("RabbitMQ does not say which offset is next")
	}
	url := start(t)
	p, proxied := newProxy(t, url)
	direct, c := dial(t, url, quick()), dial(t, proxied, logged(t))
	declare(t, direct, stream)
	publish(t, direct, "q", "old")
	first := make(chan string, 1)
	go func() {
		for r, err := range c.Read(deadline(t), "q", client.ReaderConfig{}) {
			if err == nil {
				first <- string(r.Body)
			}
			return
		}
	}()
	wait.For(t, "the reader's first mark", func() bool { return c.Stats().Delivered > 0 })
	p.Break()
	publish(t, direct, "q", "missed", "later")
	p.Heal()
	if got := await(t, first, "the first message"); got != "missed" {
		t.Errorf("the first message is %q, want the one that was published during the failure", got)
	}
}

func TestAReaderFilters(t *testing.T) {
	parallel(t)
	c := dial(t, start(t), logged(t))
	declare(t, c, stream)
	var batch []client.Message
	for _, value := range []any{"eu", "us", nil, "us", "eu"} {
		batch = append(batch, client.Message{RoutingKey: "q"})
		if value != nil {
			batch[len(batch)-1].Headers = client.Headers{client.FilterHeader: value}
		}
	}
	if err := producer(t, c, client.ProducerConfig{}).PublishBatch(deadline(t), batch); err != nil {
		t.Fatal(err)
	}
	next := pull(t, c, client.ReaderConfig{From: client.AtTime(time.Now().Add(-time.Hour)), Filters: []string{"eu"}, MatchUnfiltered: true})
	for _, want := range []int64{0, 2, 4} {
		if r, err := next(); err != nil || r.Offset != want || r.Missed != 0 {
			t.Fatalf("got %+v and error %v, want offset %d", r, err, want)
		}
	}
}

func TestAReaderReportsRemovedMessagesAndAReplacedStream(t *testing.T) {
	parallel(t)
	if *onRabbitMQ {
		t.Skip("RabbitMQ reports neither")
	}
	url := start(t)
	direct, c := dial(t, url, quick()), dial(t, url, logged(t))
	small := client.Queue{Name: "q", Type: client.StreamQueue, SegmentBytes: 1, MaxBytes: 300} // Each message is a segment.
	declare(t, direct, small)
	publish(t, direct, "q", "0")
	slow := pull(t, c, client.ReaderConfig{From: client.First(), Prefetch: 1})
	if _, err := slow(); err != nil {
		t.Fatal(err)
	}
	large := strings.Repeat("x", 300<<10) // The broker reads no more than one of these ahead.
	publish(t, direct, "q", large, large, large, large, large)
	wait.For(t, "retention", func() bool {
		info, err := direct.Inspect(deadline(t), "q")
		return err == nil && info.Messages <= 2
	})
	next := pull(t, c, client.ReaderConfig{From: client.AtOffset(1)})
	publish(t, direct, "q", "6")
	for read, missed := int64(1), int64(0); read+missed < 7; read++ {
		r, err := slow()
		if err != nil {
			t.Fatal(err)
		}
		if missed += r.Missed; r.Offset != read+missed || (r.Offset == 6 && missed == 0) {
			t.Fatalf("the slow reader is at offset %d, with %d read and %d missed; want a gap that adds up", r.Offset, read, missed)
		}
	}
	r, err := next()
	if err != nil || r.Offset < 4 || r.Missed != r.Offset-1 {
		t.Fatalf("got %+v and error %v, want a late message, and the others since offset 1 as missed", r, err)
	}
	if err := direct.Delete(deadline(t), small); err != nil {
		t.Fatal(err)
	}
	declare(t, direct, small)
	for err == nil {
		_, err = next()
	}
	if !errors.Is(err, client.ErrStreamReplaced) {
		t.Errorf("the reader ended with %v, want ErrStreamReplaced", err)
	}
}
