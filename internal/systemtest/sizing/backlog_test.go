package sizing

import (
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func fillBacklog(t *testing.T, cluster *launch.Cluster, count int) *amqp091.Channel {
	_, channel := systemtest.Connect(t, cluster.URLs()[0])
	declare(t, channel, true, "backlog")
	publish(t, cluster.URLs()[0], count, 100, func(int) string { return "backlog" })
	<-time.After(15 * time.Second) // The brokers come to rest, so that only the backlog's end can make them free anything.
	t.Logf("%d messages of 100 bytes take %v", count, largestUse(t, cluster))
	return channel
}

func TestSpaceComesBack(t *testing.T) {
	t.Parallel()
	const count = 2_000_000
	for _, end := range []string{"drained", "purged", "deleted"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			cluster := startOurs(t, 3, "--groups", "1")
			empty := largestUse(t, cluster)
			channel := fillBacklog(t, cluster, count)
			var err error
			switch end {
			case "drained":
				err = consume(channel, "backlog", count)
			case "purged":
				_, err = channel.QueuePurge("backlog", false)
			case "deleted":
				_, err = channel.QueueDelete("backlog", false, false, false)
			}
			testsupport.Must(t, err)
			minute := time.After(time.Minute)
			t.Logf("%s: %v, after %v at the start", end, awaitUse(t, cluster, use{restingDisk, restingMemory}), empty)

			<-minute
			killed := cluster.Brokers[1]
			killed.Kill()
			cluster.Brokers[1] = systemtest.Start(t, killed.Program, killed.Config)
			if got := largestUse(t, cluster); got.memory > restingMemory {
				t.Errorf("after a restart, a broker has %v", got)
			}
		})
	}
}

func TestMeasureAPurge(t *testing.T) {
	onlyToMeasure(t)
	cluster := startOurs(t, 3, "--groups", "1")
	channel := fillBacklog(t, cluster, 20_000_000)
	_, other := systemtest.Connect(t, cluster.URLs()[0])
	declare(t, other, true, "other")
	testsupport.Must(t, other.Confirm(false))
	longestConfirm := func() (longest time.Duration) {
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end); {
			began := time.Now()
			confirm, err := other.PublishWithDeferredConfirm("", "other", false, false, amqp091.Publishing{})
			if err != nil || !confirm.Wait() {
				t.Fatalf("a publish has failed (error: %v)", err)
			}
			longest = max(longest, time.Since(began))
		}
		return longest
	}
	before := longestConfirm()
	_, err := channel.QueuePurge("backlog", true)
	testsupport.Must(t, err)
	t.Logf("another queue's longest confirm: %v before the purge, and %v during it", before, longestConfirm())
	t.Logf("after the purge: %v", awaitUse(t, cluster, use{restingDisk, restingMemory}))
}

// To compare two builds, name each in the variable MIRRORMQ.
func TestMeasureWritesBesideABacklog(t *testing.T) {
	onlyToMeasure(t)
	cluster := startOurs(t, 1)
	channel := fillBacklog(t, cluster, 500_000)
	declare(t, channel, true, "busy")
	written := func() int64 {
		usage, err := procstat.Of(cluster.PIDs()...)
		testsupport.Must(t, err)
		return usage.Written
	}
	const count, size = 60_000, 16 << 10
	before := written()
	consumed := make(chan error, 1)
	go func() { consumed <- consume(channel, "busy", count) }()
	publish(t, cluster.URLs()[0], count, size, func(int) string { return "busy" })
	testsupport.Must(t, <-consumed)
	t.Logf("the broker has written %.2f bytes for each byte of the busy queue", float64(written()-before)/(count*size))
}
