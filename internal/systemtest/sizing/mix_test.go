package sizing

import (
	"fmt"
	"math"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// mix is one publisher's load for two queues. One message in so many waits, and the others are consumed.
type mix struct {
	oneIn, size int
	isDurable   bool
}

func (m mix) String() string {
	return fmt.Sprintf("1 in %d/%d bytes/durable %v", m.oneIn, m.size, m.isDurable)
}
func (m mix) count() int     { return max(m.oneIn, 128*mib/(m.size+50)) }
func (m mix) waiting() int64 { return int64(m.count() / m.oneIn * m.size) }

func (m mix) play(t *testing.T, url string) *amqp091.Channel {
	_, channel := systemtest.Connect(t, url)
	declare(t, channel, m.isDurable, "busy", "waiting")
	consumed := make(chan error, 1)
	go func() { consumed <- consume(channel, "busy", m.count()-m.count()/m.oneIn) }()
	publish(t, url, m.count(), m.size, func(number int) string {
		if number%m.oneIn == 0 {
			return "waiting"
		}
		return "busy"
	})
	testsupport.Must(t, <-consumed)
	return channel
}

var shares = []int{10, 100, 10_000}

func TestAWaitingMessageTiesUpOnlyItsOwnBytes(t *testing.T) {
	t.Parallel()
	for _, oneIn := range shares {
		for _, size := range []int{100, 1 << 10, 64 << 10} {
			for _, isDurable := range []bool{true, false} {
				m := mix{oneIn, size, isDurable}
				t.Run(m.String(), m.check)
			}
		}
	}
}

func (m mix) check(t *testing.T) {
	t.Parallel()
	cluster := startOurs(t, 1)
	channel := m.play(t, cluster.URLs()[0])
	got := awaitUse(t, cluster, use{2*m.waiting() + restingDisk, 2*m.waiting() + restingMemory})
	t.Logf("%v: %.1f MiB wait, and keep %v", m, float64(m.waiting())/mib, got)
	testsupport.Must(t, consume(channel, "waiting", m.count()/m.oneIn))
}

func TestMeasureMixesOfRabbitMQ(t *testing.T) {
	onlyToMeasure(t)
	t.Parallel()
	for _, oneIn := range shares {
		m := mix{oneIn, 1 << 10, true}
		t.Run(m.String(), func(t *testing.T) {
			t.Parallel()
			cluster := start(t, peer.RabbitMQ(t), 1)
			m.play(t, cluster.URLs()[0])
			t.Logf("RabbitMQ, %v: %v", m, awaitUse(t, cluster, use{math.MaxInt64, math.MaxInt64}))
		})
	}
}

// busyDisk is the manual's constant for a broker under load.
const busyDisk = 512 * mib

func TestTheDiskIsBoundedUnderLoad(t *testing.T) {
	t.Parallel()
	cluster := startOurs(t, 3, "--groups", "1")
	m := mix{100, 16 << 10, true}
	var peak int64
	for round := int64(1); round <= 12; round++ {
		testsupport.Must(t, m.play(t, cluster.URLs()[0]).Close())
		peak = max(peak, largestUse(t, cluster).disk)
		if most := 3*round*m.waiting() + busyDisk; peak > most {
			t.Fatalf("a broker has %d MiB on disk, want at most %d", peak/mib, most/mib)
		}
	}
	t.Logf("under load, a broker had up to %d MiB on disk", peak/mib)
}
