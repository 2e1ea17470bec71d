package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// A killed broker starts although its newest segment has more than a flipped bit, and loses nothing.
func TestAByteOfTheTailFlips(t *testing.T) {
	onlyLong(t)
	r := start(t, 3, quorum("majority"))
	at := &spot{}
	r.play(Fault{
		"started with a damaged log",
		func(ctx context.Context, c *Cluster, b *Broker) error {
			c.Kill(b)
			segments, err := b.segments()
			if err != nil {
				return err
			}
			at.file = segments[len(segments)-1]
			content, err := os.ReadFile(at.file)
			if err != nil {
				return err
			}
			at.offset = int64(len(bytes.TrimRight(content, "\x00"))) / 2
			return at.flip()
		},
		restart,
	}, r.leader(), time.Second)
	r.judge()
}

// A message is damaged in a segment that the broker does not read at startup. The broker detects the
// damage when it reads the message for delivery. The broker then fetches the entry from another
// broker, and delivers all messages.
func TestAByteOfAWaitingMessageFlips(t *testing.T) {
	const count, size = 600, 16 << 10 // Together the messages exceed one segment of the log.
	r := start(t, 3, quorum("majority"))
	b := r.mirror()
	other := r.cluster.Mirrors(b)[0]
	publisher := r.session(other)
	queue, err := publisher.QueueDeclare("beside", true, false, false, false, quorum("majority"))
	r.must(err)
	bodies, got := numbered(count, size), make([]bool, count)
	r.publish(publisher, queue.Name, bodies...)
	at := &spot{}
	r.play(Fault{
		"serving with a damaged log",
		func(ctx context.Context, c *Cluster, b *Broker) error {
			err := c.Stop(ctx, b)
			if err == nil {
				*at, err = b.find(fmt.Appendf(nil, "<body of message %d>", count/10))
			}
			if err == nil {
				err = at.flip()
			}
			if err == nil {
				err = c.Restart(ctx, b)
			}
			if err != nil {
				return err
			}
			c.fault("serving with a damaged log", b)
			r.take(r.session(b), queue.Name, bodies, got)
			return nil
		},
		func(context.Context, *Cluster, *Broker) error { return nil },
	}, b, time.Second)
	if slices.Contains(got, false) {
		r.fail(fmt.Errorf(systemtest.BrokenPromise+"message %d is lost", slices.Index(got, false)))
	}
	r.judge()
}

// numbered returns bodies of about the given size in bytes. Each body contains its own index.
func numbered(count, size int) [][]byte {
	bodies := make([][]byte, count)
	for i := range bodies {
		bodies[i] = bytes.Repeat(fmt.Appendf(nil, "<body of message %d>", i), size/24)
	}
	return bodies
}

// take consumes a queue, and sets got[i] when it acks message i. It stops when
// all messages are acked or the connection ends. Each body must match the published body.
func (r *run) take(s *session, queue string, bodies [][]byte, got []bool) {
	r.t.Helper()
	r.must(s.Qos(10, 0, false))
	deliveries, err := s.Consume(queue, "", false, false, false, false, nil)
	r.must(err)
	for slices.Contains(got, false) {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return
			}
			var i int
			if _, err := fmt.Sscanf(string(d.Body), "<body of message %d>", &i); err != nil || i >= len(got) || !bytes.Equal(d.Body, bodies[i]) {
				r.fail(fmt.Errorf(systemtest.BrokenPromise+"received a damaged message: %.50q (%v)", d.Body, err))
			}
			// An ack that is lost with the connection does not count.
			if d.Ack(false) == nil {
				got[i] = true
			}
		case <-time.After(bound(drainTime)):
			return
		}
	}
}

// spot is the location of one byte in a file.
type spot struct {
	file   string
	offset int64
}

// flip inverts two bits of that byte, which no checksum alone can correct.
func (s *spot) flip() error {
	f, err := os.OpenFile(s.file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	var b [1]byte
	_, err = f.ReadAt(b[:], s.offset)
	if err == nil {
		b[0] ^= 0x30
		_, err = f.WriteAt(b[:], s.offset)
	}
	return errors.Join(err, f.Close())
}

// segments returns the files of a broker's log, oldest first.
func (b *Broker) segments() ([]string, error) {
	segments, err := filepath.Glob(filepath.Join(b.Data, "log", "wal", "[0-9]*"))
	if err == nil && len(segments) == 0 {
		err = fmt.Errorf("%s has no log", b.Name)
	}
	slices.Sort(segments)
	return segments, err
}

// find returns the location of the given text in a sealed segment.
func (b *Broker) find(text []byte) (spot, error) {
	segments, err := b.segments()
	if err != nil {
		return spot{}, err
	}
	for _, file := range segments[:len(segments)-1] {
		content, err := os.ReadFile(file)
		if err != nil {
			return spot{}, err
		}
		if at := bytes.Index(content, text); at >= 0 {
			return spot{file, int64(at)}, nil
		}
	}
	return spot{}, fmt.Errorf("%q is in none of the %d sealed segments of %s", text, len(segments)-1, b.Name)
}
