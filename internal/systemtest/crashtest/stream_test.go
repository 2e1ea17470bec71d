package crashtest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	// A round publishes about roundBytes. A broker writes a checkpoint after 48 MiB.
	roundBytes = 18 << 20
	bodyBytes  = 32 << 10
	window     = 8
)

// streamRun publishes each message to two streams. The stream "all" keeps its messages, and "few" keeps 1 MB.
type streamRun struct {
	t       *testing.T
	cluster *testcluster.Cluster
	mu      struct {
		sync.Mutex
		confirmed []int
		published int
		read      [3][]int // by broker, the messages of "all" that its reader got
	}
}

func TestStreamsSurviveKills(t *testing.T) {
	c := testcluster.SetUp(t, testcluster.Config{Brokers: 3, Direct: true, Args: []string{"--groups", "1"}})
	r := &streamRun{t: t, cluster: c}
	wait.Until(t, "the streams", func() error { return onChannel(t.Context(), c.Brokers[0], declareStreams) })
	reading, stopReading := context.WithCancel(t.Context())
	publishing, stopPublishing := context.WithCancel(reading)
	var readers, publisher sync.WaitGroup
	defer func() { stopReading(); readers.Wait(); publisher.Wait() }()
	defer stopPublishing()
	for i, b := range c.Brokers {
		readers.Go(func() {
			retry(reading, c.Brokers[i:i+1], func(ch *amqp091.Channel) error { return r.read(ch, i, b.Name) })
		})
	}
	publisher.Go(func() { retry(publishing, c.Brokers, r.publish) })
	for round := range streamRounds() {
		r.awaitConfirms(roundBytes / bodyBytes / 2)
		victims := c.Brokers
		if round%4 != 3 {
			victims = []*testcluster.Broker{c.Brokers[round%4]}
		}
		c.Kill(victims...)
		if len(victims) == 1 {
			r.awaitConfirms(roundBytes / bodyBytes / 2)
		}
		testsupport.Must(t, c.Restart(t.Context(), victims...))
	}
	r.awaitConfirms(1)
	stopPublishing()
	publisher.Wait()
	wait.Until(t, "the readers to get all confirmed messages, or "+systemtest.BrokenPromise, r.compareReaders)
	wait.Until(t, "equal files", r.compareFiles)
	t.Logf("%d of %d messages were confirmed", len(r.mu.confirmed), r.mu.published)
}

// streamRounds returns the number of kills. Every fourth one hits all brokers.
func streamRounds() int { return min(max(*rounds, 4), 8) }

func streamBody(n int) []byte { return []byte(strings.Repeat(fmt.Sprintf("%7d ", n), bodyBytes/8)) }

// onChannel calls f with a new connection, which is closed when ctx ends.
func onChannel(ctx context.Context, b *testcluster.Broker, f func(*amqp091.Channel) error) error {
	connection, err := b.Dial(amqp091.Config{})
	if err != nil {
		return err
	}
	end := func() { _ = connection.CloseDeadline(time.Now().Add(time.Second)) }
	defer end()
	defer context.AfterFunc(ctx, end)()
	ch, err := connection.Channel()
	if err != nil {
		return err
	}
	return f(ch)
}

// retry runs a client on random brokers until ctx ends. The kills make it fail.
func retry(ctx context.Context, brokers []*testcluster.Broker, client func(*amqp091.Channel) error) {
	for base.Sleep(ctx, 20*time.Millisecond) == nil {
		_ = onChannel(ctx, brokers[rand.IntN(len(brokers))], client)
	}
}

func declareStreams(ch *amqp091.Channel) error {
	for name, retained := range map[string]int64{"all": 1 << 40, "few": 1_000_000} {
		arguments := amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": min(retained/2, 8_000_000), "x-max-length-bytes": retained}
		if _, err := ch.QueueDeclare(name, true, false, false, false, arguments); err != nil {
			return err
		}
		if err := ch.QueueBind(name, "", "amq.fanout", false, nil); err != nil {
			return err
		}
	}
	return nil
}

// publish sends each number once, so a message that arrives twice is the broker's fault.
func (r *streamRun) publish(ch *amqp091.Channel) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	for {
		confirms := make(map[int]*amqp091.DeferredConfirmation)
		for range window {
			r.mu.published++ // Only this goroutine uses the field.
			confirm, err := ch.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp091.Publishing{Body: streamBody(r.mu.published)})
			if err != nil {
				return err
			}
			confirms[r.mu.published] = confirm
		}
		for n, confirm := range confirms {
			if confirm.Wait() {
				r.mu.Lock()
				r.mu.confirmed = append(r.mu.confirmed, n)
				r.mu.Unlock()
			}
		}
	}
}

// read continues after the last message that the broker's reader got.
func (r *streamRun) read(ch *amqp091.Channel, reader int, name string) error {
	next := len(r.mu.read[reader]) // Only this goroutine changes the slice.
	if err := ch.Qos(window, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.Consume("all", "", false, false, false, false, amqp091.Table{"x-stream-offset": next})
	if err != nil {
		return err
	}
	for d := range deliveries {
		var n int
		_, _ = fmt.Sscan(string(d.Body[:min(len(d.Body), 8)]), &n)
		if offset := d.Headers["x-stream-offset"]; offset != int64(next) || string(d.Body) != string(streamBody(n)) {
			r.t.Errorf(systemtest.BrokenPromise+"%s serves %.20q at offset %v, want a published body at offset %d", name, d.Body, offset, next)
		}
		r.mu.Lock()
		r.mu.read[reader], next = append(r.mu.read[reader], n), next+1
		r.mu.Unlock()
		_ = d.Ack(false) // A failure also ends the deliveries.
	}
	return nil
}

func (r *streamRun) awaitConfirms(more int) {
	count := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.mu.confirmed)
	}
	want := count() + more
	wait.For(r.t, "more confirms", func() bool { return count() >= want })
}

// compareReaders checks that all readers got the same messages, each once, and among them all confirmed ones.
func (r *streamRun) compareReaders() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, read := range r.mu.read {
		got := make(map[int]bool)
		for offset, n := range read {
			if first := r.mu.read[0]; got[n] || (offset < len(first) && first[offset] != n) {
				return fmt.Errorf("reader %d got message %d at offset %d; want each message once, and at one offset", i, n, offset)
			}
			got[n] = true
		}
		for _, n := range r.mu.confirmed {
			if !got[n] {
				return fmt.Errorf("reader %d lacks the confirmed message %d", i, n)
			}
		}
	}
	return nil
}

// compareFiles also checks that checkpoints and retention took part.
func (r *streamRun) compareFiles() error {
	var want string
	for i, b := range r.cluster.Brokers {
		got, beginnings := "", 0
		paths, _ := filepath.Glob(filepath.Join(b.Data, "streams", "*", "*", "*"))
		for _, path := range paths {
			if filepath.Ext(path) == ".parity" { // Replicas save it at different times.
				continue
			}
			content, _ := os.ReadFile(path)
			got += fmt.Sprintf("%s %x\n", path[len(b.Data):], sha256.Sum256(content))
			if filepath.Base(path) == fmt.Sprintf("%020d.segment", 0) {
				beginnings++
			}
		}
		if checkpoints, _ := filepath.Glob(filepath.Join(b.Data, "log", "checkpoints", "0000000001-*")); len(checkpoints) == 0 || beginnings != 1 {
			return fmt.Errorf("%s has %d checkpoints, and %d streams with their first segment; want one of each", b.Name, len(checkpoints), beginnings)
		}
		if i == 0 {
			want = got
		} else if got != want {
			return fmt.Errorf("%s has the files\n%sand the first broker has\n%s", b.Name, got, want)
		}
	}
	return nil
}
