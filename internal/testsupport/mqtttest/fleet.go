package mqtttest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport/ledger"
)

// Fleet is a ring of devices with a ledger. Each device publishes to the next two, at QoS 1 and 2 in turn.
// Device i has the client id i. A Fleet is safe for concurrent use.
type Fleet struct {
	seed    uint64
	devices []*Device
	ledger  ledger.Ledger[string] // has a key for each receiver of a message: see copyFor
	mu      struct {
		sync.Mutex
		latest      []time.Time // when each device last received a message
		connections int
		problems    []string
	}
}

// NewFleet returns at least three devices, of both versions and with both ways to deliver QoS 2.
func NewFleet(size int, seed uint64) *Fleet {
	f := &Fleet{seed: seed}
	f.mu.latest = make([]time.Time, size)
	for i := range size {
		f.devices = append(f.devices, &Device{
			Version: uint64(4 + i%2), AtRelease: i%4 < 2, Patience: 2 * time.Second,
			Connect: fmt.Sprint("session-expiry=3600 keep-alive=60 client=", i),
			Filters: fmt.Sprintf("filter=from/%d:2 filter=from/%d:2", (i+size-1)%size, (i+size-2)%size),
			Acknowledged: func(p Packet) {
				f.ledger.Confirm(copyFor((i+1)%size, p))
				f.ledger.Confirm(copyFor((i+2)%size, p))
			},
			Deliver: func(p Packet) {
				f.ledger.Deliver(copyFor(i, p), "", false)
				f.locked(func() { f.mu.latest[i] = time.Now() })
			},
		})
	}
	return f
}

// copyFor names one receiver's copy of a message. The name begins with the QoS of its publish, as the payload does.
func copyFor(receiver int, p Packet) string {
	return fmt.Sprint(p.Get("payload"), " for device ", receiver)
}

func (f *Fleet) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// each runs a step for each device again and again, with random pauses, until ctx ends.
func (f *Fleet) each(ctx context.Context, pause time.Duration, step func(i int, random *rand.Rand)) {
	var all sync.WaitGroup
	for i := range f.devices {
		all.Go(func() {
			for random := rand.New(rand.NewPCG(f.seed+uint64(pause), uint64(i))); base.Sleep(ctx, upTo(random, pause)) == nil; {
				step(i, random)
			}
		})
	}
	all.Wait()
}

func upTo(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(most)))
}

// Serve keeps the devices connected until ctx ends. It breaks each connection within the given lifetime, as
// a radio would. dial chooses a broker.
func (f *Fleet) Serve(ctx context.Context, lifetime time.Duration, dial func(*rand.Rand) (net.Conn, error)) {
	f.each(ctx, 500*time.Millisecond, func(i int, random *rand.Rand) {
		socket, err := dial(random)
		if err != nil {
			return
		}
		connected, disconnect := context.WithTimeout(ctx, upTo(random, lifetime))
		defer disconnect()
		context.AfterFunc(connected, func() { socket.Close() })
		err = f.devices[i].Serve(socket)
		f.locked(func() {
			f.mu.connections++
			if errors.Is(err, ErrBroken) || errors.Is(err, ErrMalformed) {
				f.mu.problems = append(f.mu.problems, fmt.Sprintf("device %d: %v", i, err))
			}
		})
	})
}

// Publish sends bursts of four messages until ctx ends, at most rate messages in a second on average. Call it
// once, when Subscribed returns nil.
func (f *Fleet) Publish(ctx context.Context, rate int) {
	const burst, window = 4, 8
	counts := make([]int, len(f.devices))
	f.each(ctx, 2*burst*time.Duration(len(counts))*time.Second/time.Duration(rate), func(i int, _ *rand.Rand) {
		if _, unfinished := f.devices[i].State(); unfinished > window {
			return
		}
		for range burst {
			counts[i]++
			f.devices[i].Publish(fmt.Sprintf("topic=from/%d qos=%d payload=qos%[2]d/%[1]d/%[3]d", i, 1+counts[i]%2, counts[i]))
		}
	})
}

// Subscribed returns nil once all devices have subscribed.
func (f *Fleet) Subscribed() error {
	for i, d := range f.devices {
		if subscribed, _ := d.State(); !subscribed {
			return fmt.Errorf("device %d has not subscribed", i)
		}
	}
	return nil
}

// Finished returns nil if no device has an unfinished exchange.
func (f *Fleet) Finished() error {
	for i, d := range f.devices {
		if _, unfinished := d.State(); unfinished > 0 {
			return fmt.Errorf("device %d has %d unfinished exchanges", i, unfinished)
		}
	}
	return nil
}

// Flows returns nil once half of the devices have received a message after the given time.
func (f *Fleet) Flows(since time.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if silent := len(slices.DeleteFunc(slices.Clone(f.mu.latest), since.Before)); silent > len(f.devices)/2 {
		return fmt.Errorf("%d devices receive nothing", silent)
	}
	return nil
}

// Judge returns a summary, and the first problems: an acknowledged message is lost, one of QoS 2 has come
// twice, or a broker has broken a session. REQUIRES: the queues are empty, and Finished returns nil.
func (f *Fleet) Judge() (summary string, problems []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	problems = slices.Clone(f.mu.problems)
	acknowledged, repeated := f.ledger.Select(ledger.Message.IsConfirmed), 0
	for _, key := range acknowledged {
		m := f.ledger.Message(key)
		repeated += m.ExtraCopies()
		if m.IsLost() || (m.ExtraCopies() > 0 && strings.HasPrefix(key, "qos2")) {
			problems = append(problems, fmt.Sprintf("the message %s came %d times", key, len(m.Deliveries)))
		}
	}
	if len(acknowledged) == 0 {
		problems = append(problems, "no message was acknowledged, so the run proves nothing")
	}
	return fmt.Sprintf("%d devices, %d connections, %d acknowledged messages, %d repeated deliveries, %d problems",
		len(f.devices), f.mu.connections, len(acknowledged)/2, repeated, len(problems)), problems[:min(len(problems), 20)]
}
