package bench

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// compareStreams runs the scenario briefly, and checks that both brokers have all figures.
func compareStreams(t *testing.T, against string, flags ...string) {
	d := compare(t, append(flags, "--against", against, "--scenario", "streams", "--count", "1200", "--prefetch", "500")...)
	for _, name := range []string{"mirrormq", against} {
		figures := d.History().Results["streams"][name]
		for _, key := range []string{"amqp_publish_rate", "amqp_replay_rate", "stream_publish_rate", "stream_readers_rate"} {
			if figures[key].Value <= 0 {
				t.Errorf("%s: the figures are %+v, want a positive %s", name, figures, key)
			}
		}
	}
	for _, reports := range d.Comparisons[0].Reports {
		if r := reports[0]; r.Total < 1200 || len(r.Problems) > 0 {
			t.Errorf("%s: %d messages with the problems %q, want at least 1200 and none", r.Broker, r.Total, r.Problems)
		}
	}
}

func TestTheScenarioOfStreamsRuns(t *testing.T) {
	t.Parallel()
	compareStreams(t, "jetstream", "--driver", "lean")
}

func TestStreamsBesideRabbitMQ(t *testing.T) {
	t.Parallel()
	systemtest.Suite(t)
	peer.RabbitMQ(t)
	compareStreams(t, "rabbitmq")
}

func TestALongStreamIsSearchedAndReplayedAfterARestart(t *testing.T) {
	t.Parallel()
	options := backlogOptions{Messages: 100_000, Size: MinimumSize, Kill: true}
	measure := func(window time.Duration) longStreamReport {
		got, err := longStream(t.Context(), launch.MirrorMQ{Binary: program(t)}, t.TempDir(), options, window)
		testsupport.Must(t, marked(err))
		return got
	}
	got := measure(50 * time.Millisecond)
	if got.OverStream.Confirm.Max <= 0 || got.OverAMQP.Confirm.Max <= 0 { // On a busy machine, one confirm outlasts that window.
		got = measure(3 * time.Second)
	}
	if len(got.Offsets) != searches || len(got.Times) != searches || got.Replayed <= 0 || got.Restarted.RSS <= 0 {
		t.Errorf("the report is %+v, want %d searches of each kind, a replay and memory", got, searches)
	}
	if got.OverStream.Confirm.Max <= 0 || got.OverAMQP.Confirm.Max <= 0 {
		t.Errorf("the report is %+v, want confirms beside a replay over each protocol", got)
	}
	testsupport.Must(t, got.Write(t.Output()))
}

// recording is a stream that gives each reader the messages with these sequence numbers.
type recording struct {
	driver.Driver
	driver.Consumer
	run       uint64
	sequences []uint64
}

func (r recording) OpenConsumer(_ string, _ driver.Route, _ int, deliver func(driver.Delivery)) (driver.Consumer, error) {
	body := newBody(MinimumSize, 1)
	for i, sequence := range r.sequences {
		stamp{sequence: sequence, run: r.run}.put(body)
		deliver(driver.Delivery{Tag: uint64(i + 1), Body: body})
	}
	return r, nil
}

func (recording) Failed() <-chan error { return nil }
func (recording) Close() error         { return nil }

func TestAReplayFindsWrongMessages(t *testing.T) {
	for want, sequences := range map[string][]uint64{"lost": {1, 3}, "more than once": {1, 2, 2}, "order": {2, 1, 3}} {
		r := &run{Scenario: Scenario{Publishers: 1, Queues: 1, AckEvery: 100, Drain: time.Millisecond}, id: 7, publishers: []*publisher{{}}}
		r.Driver = recording{run: r.id, sequences: sequences}
		r.publishers[0].sent.Store(3)
		var problems []string
		_, err := r.replay(t.Context(), Target{URLs: []string{""}}, 2, &problems)
		testsupport.Must(t, err)
		if !slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, want) }) {
			t.Errorf("the messages %v have the problems %q, want one with %q", sequences, problems, want)
		}
	}
}

// interrupted is a stream whose reader still gets a message while it closes.
type interrupted struct {
	recording
	deliver func(driver.Delivery)
}

func (i interrupted) OpenConsumer(_ string, _ driver.Route, _ int, deliver func(driver.Delivery)) (driver.Consumer, error) {
	i.deliver = deliver
	return i, nil
}

func (i interrupted) Close() error {
	i.deliver(driver.Delivery{Tag: 1, Body: newBody(MinimumSize, 1)})
	return nil
}

func TestAnInterruptedReplayEndsWithTheCause(t *testing.T) {
	r := &run{Scenario: Scenario{Publishers: 1, Queues: 1, AckEvery: 100, Drain: time.Hour, Driver: interrupted{}}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := r.readAll(ctx, "", new(atomic.Uint64)); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}
