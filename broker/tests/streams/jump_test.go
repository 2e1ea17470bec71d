package streams

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// runStandby starts a standby in the background. The channel yields the broker once it serves clients.
func runStandby(t *testing.T, config broker.Config) (serving <-chan *broker.Broker, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	started := make(chan *broker.Broker, 1)
	go func() {
		defer close(started)
		b, err := broker.Start(ctx, config)
		if errors.As(err, new(broker.NewRole)) {
			b, err = broker.Start(ctx, config)
		}
		if err == nil {
			started <- b
		} else if ctx.Err() == nil {
			t.Errorf("the standby has failed: %v", err)
		}
	}()
	stop = func() {
		cancel()
		for b := range started {
			bt.StopBroker(t, b)
		}
	}
	t.Cleanup(stop)
	return started, stop
}

// promoteLaggingStandby returns a promoted standby that has what "crossed" has done, and lacks what "lost" has done.
func promoteLaggingStandby(t *testing.T, crossed, lost func(*broker.Broker)) *broker.Broker {
	site := bt.StartFormedCluster(t, 1)
	config := site.Configs["b1"]
	config.Join, config.Standby, config.Fsync = []string{config.Cluster["b1"]}, true, "always"
	config.Name, config.Data, config.Cluster, config.Groups = "s1", t.TempDir(), nil, 0
	config.Backbone, config.HTTP = bt.FreeAddress(t), bt.FreeAddress(t)
	crossed(site.Brokers["b1"])
	crossedAt := time.Now()
	_, stop := runStandby(t, config)
	wait.For(t, "the standby to have everything", func() bool {
		standbys := site.Status("b1").Standbys
		return t.Failed() || (len(standbys) == 1 && standbys[0].CompleteUpTo.After(crossedAt))
	})
	stop()
	lost(site.Brokers["b1"])
	site.Stop("b1")

	serving, _ := runStandby(t, config)
	wait.For(t, "the promotion", func() bool {
		response, err := http.Post("http://guest:guest@"+config.HTTP+"/api/cluster/promote", "application/json", http.NoBody)
		return err == nil && response.Body.Close() == nil && response.StatusCode < http.StatusMultipleChoices
	})
	b := <-serving
	if b == nil {
		t.Fatal("the promoted standby doesn't start")
	}
	t.Cleanup(func() { bt.StopBroker(t, b) })
	return b
}

// expectBodies expects the messages that publish has sent, at any offsets. It returns the offset of the first one.
func (r reader) expectBodies(first, last int) (firstOffset int) {
	r.T.Helper()
	for i := first; i <= last; i++ {
		d, offset := r.next()
		if string(d.Body) != fmt.Sprint(i) {
			r.T.Fatalf(bt.BrokenPromise+"got %q at offset %d, want message %d", d.Body, offset, i)
		}
		if i == first {
			firstOffset = offset
		}
	}
	return firstOffset
}

// expectLength compares the figures of a stream whose reader "slow" has handled 10 messages.
func expectLength(t *testing.T, b *broker.Broker, length int) {
	t.Helper()
	bt.NewClient(t, b).ExpectReady("s", length)
	expectOffsets(t, b, apitypes.StoredOffset{Name: "slow", Offset: 9, Lag: uint64(length) - 10})
	if got := len(bt.Get[apitypes.Browsed](t, b, "queues/%2f/s/messages?count=200").Messages); got != length {
		t.Errorf("a look shows %d messages, want %d", got, length)
	}
}

func TestAPromotedStandbyGivesOutNoOffsetAgain(t *testing.T) {
	t.Parallel()
	b := promoteLaggingStandby(t, func(b *broker.Broker) {
		c := bt.NewClient(t, b)
		declare(c, "x-max-length-bytes", 100) // The limit would remove the messages if their segment ended.
		publish(c, 0, 29)
		bt.Request(t, b, bt.Guest, "PUT", offsetsPath+"?name=slow", `{"offset":9}`, http.StatusCreated)
	}, func(b *broker.Broker) {
		publish(bt.NewClient(t, b), 30, 129)
		readFrom(t, b, "first").expect(0, 129)
	})
	expectLength(t, b, 30)
	if _, offset := readFrom(t, b, "last").next(); offset > 29 {
		t.Errorf("the last chunk begins at offset %d, want one with messages", offset)
	}

	follower := readFrom(t, b, 130)
	publish(bt.NewClient(t, b), 1000, 1119)
	jumpedTo := follower.expectBodies(1000, 1119)
	check := func(b *broker.Broker) {
		t.Helper()
		expectLength(t, b, 150)
		all := readFrom(t, b, "first")
		all.expect(0, 29)
		if offset := all.expectBodies(1000, 1119); offset != jumpedTo {
			t.Errorf("the new messages begin at offset %d, want %d", offset, jumpedTo)
		}
		expectSDKReads(t, b, client.First(), 150)
		expectSDKReads(t, b, client.AtOffset(130), 120)
	}
	check(b)

	saved := bt.BackupOf(t, b, "")
	if gaps := gapsIn(t, saved); len(gaps) > 0 {
		t.Errorf("the backup has the gaps %+v, want none", gaps)
	}
	restored, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, restored)
	bt.RestoreTo(t, restored, "", saved, http.StatusOK)
	check(restored)

	bt.ExpectAnswer(t, b, bt.Guest, "POST", cutPath, `{"offset":130}`, http.StatusOK, `"messages":30,"readers":[{"name":"slow","loses":20}]`)
	expectOffsets(t, b, apitypes.StoredOffset{Name: "slow", Offset: 9, Lag: 120, Missed: 20})
	readFrom(t, b, "first").expectBodies(1000, 1119)
}

// expectSDKReads reads a stream to its end. The SDK must report no missed messages.
func expectSDKReads(t *testing.T, b *broker.Broker, from client.Position, want int) {
	t.Helper()
	c := bt.ValueOf[*client.Client](t)(client.Dial(t.Context(), "amqp://guest:guest@"+b.AMQPAddr().String(), client.Config{}))
	defer c.Close(t.Context())
	got := 0
	for record, err := range c.Read(t.Context(), "s", client.ReaderConfig{From: from, UntilEnd: true}) {
		bt.Must(t, err)
		if record.Missed > 0 {
			t.Errorf("the SDK reports %d missed messages before offset %d, want none", record.Missed, record.Offset)
		}
		got++
	}
	if got != want {
		t.Errorf(bt.BrokenPromise+"the SDK has read %d messages, want %d", got, want)
	}
}

// recoverLaggingBroker returns a recovered broker that lacks all 100 messages of its stream, and a backup of those.
func recoverLaggingBroker(t *testing.T) (_ *broker.Broker, saved []byte) {
	cluster := bt.StartFormedCluster(t, 3)
	declare(bt.NewClient(t, cluster.Brokers["b3"]))
	cluster.Stop("b3") // Its topology has the stream, and its replica of the stream's group may lack it.
	publish(bt.NewClient(t, cluster.Brokers["b1"]), 0, 99)
	saved = bt.BackupOf(t, cluster.Brokers["b1"], "")
	cluster.Isolated["b1"], cluster.Isolated["b2"] = true, true
	cluster.Stop("b1", "b2")
	bt.Must(t, bt.OpenSurvivor(t, cluster.Configs["b3"].Data).Begin(""))
	cluster.Start("b3")
	return cluster.Brokers["b3"], saved
}

func TestAStreamThatARecoveryHasEmptiedTakesItsBackup(t *testing.T) {
	t.Parallel()
	b, saved := recoverLaggingBroker(t)
	bt.RestoreTo(t, b, "", saved, http.StatusOK)
	publish(bt.NewClient(t, b), 100, 109)
	all := readFrom(t, b, "first")
	all.expect(0, 99)
	all.expectBodies(100, 109)
}

func TestARestoredStreamGivesOutNoOffsetAgain(t *testing.T) {
	t.Parallel()
	for _, saved := range []int{0, 30} {
		lost, c := bt.StartWithClient(t)
		declare(c)
		if saved > 0 {
			publish(c, 0, saved-1)
		}
		backup := bt.BackupOf(t, lost, "")
		publish(c, saved, 129)
		readFrom(t, lost, "first").expect(0, 129)

		data := t.TempDir()
		b := bt.StartIn(t, data)
		if restored := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, b, "", backup, http.StatusOK)); restored.Messages != uint64(saved) {
			t.Errorf("the restore counts %d messages, want %d", restored.Messages, saved)
		}
		follower := readFrom(t, b, 130)
		publish(bt.NewClient(t, b), 1000, 1119)
		follower.expectBodies(1000, 1119)

		b = bt.StartIn(t, bt.CrashCopy(t, data))
		bt.NewClient(t, b).ExpectReady("s", saved+120)
		expectSDKReads(t, b, client.First(), saved+120)
		expectSDKReads(t, b, client.AtOffset(130), 120)
	}
}

func TestASecondRestoreOfABackupGivesOutNoOffsetAgain(t *testing.T) {
	t.Parallel()
	lost, c := bt.StartWithClient(t)
	declare(c)
	publish(c, 0, 29)
	backup := bt.BackupOf(t, lost, "")

	resumeAt := 30
	var last *broker.Broker
	for _, age := range []time.Duration{0, 0, 365 * 24 * time.Hour} {
		b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Clock = func() time.Time { return time.Now().Add(age) } })
		bt.AwaitFormed(t, b)
		bt.RestoreTo(t, b, "", backup, http.StatusOK)
		publish(bt.NewClient(t, b), 1000, 1119)
		resumeAt = readFrom(t, b, int64(resumeAt)).expectBodies(1000, 1119) + 120
		bt.NewClient(t, b).ExpectReady("s", 150)
		expectSDKReads(t, b, client.First(), 150)
		last = b
	}

	// A backup takes the year's jump along, which has thousands of chunks.
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	bt.RestoreTo(t, b, "", bt.BackupOf(t, last, ""), http.StatusOK)
	readFrom(t, b, int64(resumeAt-120)).expectBodies(1000, 1119)
	expectSDKReads(t, b, client.First(), 150)
}

func TestARecoveredBrokerGivesOutNoOffsetAgain(t *testing.T) {
	t.Parallel()
	b, _ := recoverLaggingBroker(t)
	follower := readFrom(t, b, 100)
	c := bt.NewClient(t, b)
	publish(c, 1000, 1119)
	follower.expectBodies(1000, 1119)
	c.ExpectReady("s", 120)
	expectSDKReads(t, b, client.AtOffset(100), 120)
	mark := bt.Next(t, read(t, b, 1, amqp091.Table{"x-stream-marks": true, "x-stream-offset": 0}).deliveries)
	if removed := mark.Headers["x-stream-removed"]; removed != int64(0) {
		t.Errorf("a mark reports %v removed messages, want none", removed)
	}
}
