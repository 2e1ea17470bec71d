package limits

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

// declareAim is the longest that a declare should wait beside a million retained messages.
const declareAim = 250 * time.Millisecond

// TestMeasureRetainedMemory stores and reads 100,000 retained messages of 600 bytes in 512 MiB.
func TestMeasureRetainedMemory(t *testing.T) {
	needsFullSize(t)
	const topics = 100_000
	b, client := startRetaining(t, 512<<20, 90_000_000)
	retainTopics(client, topics, 600)
	b.logMemory(t, "after the publishes")
	receiveAllRetained(client, topics)
	b.logMemory(t, "after a subscription to #")
}

// TestMeasureRetainedDeclares measures how long declares wait beside a million retained messages.
func TestMeasureRetainedDeclares(t *testing.T) {
	needsFullSize(t)
	const topics = 1_000_000
	b, client := startRetaining(t, 4<<30, 400_000_000)
	b.timeDeclares(t, "an idle time", func() { pause(t, 2*time.Second) })
	b.timeDeclares(t, "the publishes", func() { retainTopics(client, topics, 10) })
	b.timeDeclares(t, "a subscription to #", func() { receiveAllRetained(client, topics) })
	b.logMemory(t, "at the end")
}

// startRetaining starts a broker, and connects an MQTT client. Both limits are in bytes.
func startRetaining(t *testing.T, memory, maxRetained int64) (*broker, *mqtttest.Client) {
	at, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	watermark := fmt.Sprint(memory*4/10>>20, "MiB") // This is the default, but holds without a control group too.
	b := start(t, systemtest.Binary(t), memory, "--memory-high-watermark", watermark,
		"--mqtt", at[0], "--protocols", fmt.Sprint("mqtt.max_retained_bytes: ", maxRetained))
	return b, mqtttest.Dial(t, at[0], 5).Connect("clean=1")
}

// retainTopics publishes a retained message to each of n topics. REQUIRES: n is a multiple of 100.
func retainTopics(c *mqtttest.Client, n, payloadBytes int) {
	payload := strings.Repeat("x", payloadBytes)
	batch := make([]string, 100)
	for first := 0; first < n; first += len(batch) {
		for i := range batch {
			batch[i] = fmt.Sprintf("PUBLISH retain=1 qos=1 id=%d topic=home/sensor/device-%d/config payload=%s", 1+i, first+i, payload)
		}
		c.Send(batch...)
		for range batch {
			c.Expect("PUBACK")
		}
	}
}

func receiveAllRetained(c *mqtttest.Client, n int) {
	c.Subscribe("#:0")
	for range n {
		c.Receive("retain=1")
	}
}

func (b *broker) logMemory(t *testing.T, when string) {
	t.Logf("%s: %d MiB resident, and %d MiB at most; %d alarms", when,
		resident(b.PID(), "VmRSS:")>>20, resident(b.PID(), "VmHWM:")>>20, b.lines("alarm: publishers are blocked"))
}

// timeDeclares declares new durable queues while a load runs, and prints how long they take.
func (b *broker) timeDeclares(t *testing.T, name string, load func()) {
	connection, channel, err := b.channel()
	testsupport.Must(t, err)
	defer connection.Close()
	var declaring sync.WaitGroup
	defer declaring.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	declaring.Go(func() {
		began := time.Now()
		var waits waitTimes
		err := waits.timeRequests(ctx, func() error {
			_, err := channel.QueueDeclare(fmt.Sprint(name, " ", waits.count), true, false, false, false, nil)
			return err
		})
		if err != nil {
			t.Errorf("a declare during %s: %v", name, err)
		}
		t.Logf("a declare during %s (%.1f s): %v; the aim is %v at most", name, time.Since(began).Seconds(), waits, declareAim)
	})
	load()
}
