package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// exitDamaged is the exit status of a broker whose log is damaged.
const exitDamaged = 9

// A broker refuses to start if synced data has changed. The other brokers keep running.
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
			if err := at.flip(); err != nil {
				return err
			}
			if err := b.launch(true); err != nil {
				return err
			}
			return b.endsDamaged(ctx, at)
		},
		at.mend,
	}, r.leader(), time.Second)
	r.judge()
}

// A message is damaged in a segment that the broker does not read at startup. The broker detects the
// damage when it reads the message for delivery. The broker then exits instead of delivering the
// message, and the other brokers deliver their copy.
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
			b.expectEnd()
			r.take(r.session(b), queue.Name, bodies, got)
			if !slices.Contains(got, false) {
				return errors.New("the broker delivered all queued messages, want it to exit at the damaged one")
			}
			return b.endsDamaged(ctx, at)
		},
		at.mend,
	}, b, time.Second)
	r.take(r.session(other), queue.Name, bodies, got)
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

// flip inverts one bit of that byte. A second call restores the bit.
func (s *spot) flip() error {
	f, err := os.OpenFile(s.file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	var b [1]byte
	_, err = f.ReadAt(b[:], s.offset)
	if err == nil {
		b[0] ^= 0x10
		_, err = f.WriteAt(b[:], s.offset)
	}
	return errors.Join(err, f.Close())
}

func (s *spot) mend(ctx context.Context, c *Cluster, b *Broker) error {
	return errors.Join(s.flip(), c.Restart(ctx, b))
}

// endsDamaged waits until the process exits, and checks that the process has reported its damaged log.
func (b *Broker) endsDamaged(ctx context.Context, at *spot) error {
	// Without a limit, the test could pass merely because compaction finds the damage later.
	ctx, cancel := context.WithTimeout(ctx, bound(drainTime))
	defer cancel()
	select {
	case <-b.expectEnd():
	case <-ctx.Done():
		return fmt.Errorf("%s keeps running with a damaged log", b.Name)
	}
	if code := b.process().State().ExitCode(); code != exitDamaged {
		return fmt.Errorf("%s ended with exit status %d, want %d", b.Name, code, exitDamaged)
	}
	if said := b.Tail(8192); !strings.Contains(said, "log: damaged: "+at.file) {
		return fmt.Errorf("%s did not say that %s is damaged:\n%s", b.Name, at.file, said)
	}
	b.timeline.Note("%s has exited", b.Name)
	return nil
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
