package broker_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// onDisk returns the configuration of a small broker without listeners, as a new process on a disk in memory.
func onDisk(disk *memdisk.Disk, data string) broker.Config {
	scale := broker.Scale{SegmentBytes: 4 << 10, SlackBytes: 8 << 10, CheckpointBytes: 2 << 10, RetainBytes: 1}
	return broker.Config{Name: "b1", Data: data, AMQP: "-", HTTP: "-", Machine: broker.Machine{Files: disk.Mount(), Scale: scale}}
}

// stopKilled ends the goroutines of a broker that has lost its disk.
func stopKilled(b *broker.Broker) {
	ctx, cancel := context.WithTimeout(context.Background(), bt.Timeout)
	defer cancel()
	_ = b.Stop(ctx) // The last checkpoints fail.
}

func TestABrokerOnADiskInMemoryKeepsItsMessagesWhenItLosesPower(t *testing.T) {
	const messages = 60
	disk := memdisk.New(1)
	data := filepath.Join(t.TempDir(), "data")
	config := onDisk(disk, data)
	config.AMQP = "127.0.0.1:0"
	b, err := broker.Start(t.Context(), config)
	bt.Must(t, err)
	defer stopKilled(b)
	c := bt.NewClient(t, b)
	c.Declare("q", nil)
	c.Declare("s", amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500})
	c.PublishRange("s", 0, messages)
	c.PublishRange("q", 0, messages)
	if segments := b.Log().Stats().Segments; segments < 2 {
		t.Errorf("the log has %d segments, want several small ones", segments)
	}
	disk.LosePower()

	b, _ = bt.StartBroker(t, func(c *broker.Config) { c.Data, c.Machine = data, onDisk(disk, data).Machine })
	c = bt.NewClient(t, b)
	c.ExpectQueue("q", strings.Join(bt.Numbers(messages), " "))
	bt.Must(t, c.Qos(messages, 0, false))
	deliveries, err := c.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)
	for i := range messages {
		if got := string(bt.Next(t, deliveries).Body); got != fmt.Sprint(i) {
			t.Fatalf("BROKEN PROMISE: the stream has %q, want %d", got, i)
		}
	}
	if _, err := os.Stat(data); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat of the real data directory returned %v, want that it doesn't exist", err)
	}
}

func TestABrokerStartsAfterALossOfPowerAtAnyStepOfItsFirstRun(t *testing.T) {
	for step, cut := 1, true; cut && !t.Failed(); step++ {
		synctest.Test(t, func(t *testing.T) {
			disk := memdisk.New(uint64(step))
			disk.SetSyncTime(func() time.Duration { return time.Millisecond })
			first := onDisk(disk, "/var/data")
			disk.After(step, disk.LosePower)
			if b, err := broker.Start(t.Context(), first); err == nil {
				stopKilled(b)
			}
			disk.After(0, nil)
			_, err := first.Machine.Files.Stat("/")
			cut = errors.Is(err, memdisk.ErrDetached)
			b, err := broker.Start(t.Context(), onDisk(disk, "/var/data"))
			if err != nil {
				t.Fatalf("after a loss of power at step %d: %v", step, err)
			}
			bt.StopBroker(t, b)
		})
	}
}

func TestADiskInMemoryRaisesAndEndsTheAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memdisk.New(1)
		disk.SetSyncTime(func() time.Duration { return time.Millisecond })
		config := onDisk(disk, "/data")
		config.DiskFreeLimit = 1 << 20
		b, err := broker.Start(t.Context(), config)
		bt.Must(t, err)
		defer bt.StopBroker(t, b)
		for _, free := range []int64{config.DiskFreeLimit / 2, config.DiskFreeLimit * 2} {
			disk.SetFree(free)
			<-time.After(2 * time.Second)
			if got := b.Condition(); strings.Contains(got, string(apitypes.LowOnDisk)) != (free < config.DiskFreeLimit) {
				t.Errorf("with %d free bytes and a limit of %d, the condition is %q", free, config.DiskFreeLimit, got)
			}
		}
	})
}

func TestAStartOnAFullDiskWritesItsStreamsBeforeItsReserve(t *testing.T) {
	const messages, size, reserve = 48, 128 << 10, 1 << 20
	disk := memdisk.New(1)
	first := disk.Mount()
	config := broker.Config{Name: "b1", Data: "/data", AMQP: "127.0.0.1:0", HTTP: "-"}
	config.Machine = broker.Machine{Files: first, Scale: broker.Scale{SegmentBytes: reserve}}
	b, err := broker.Start(t.Context(), config)
	bt.Must(t, err)
	defer stopKilled(b)
	c := bt.NewClient(t, b)
	c.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	for range messages {
		c.PublishConfirmed("s", amqp091.Publishing{Body: make([]byte, size)})
	}
	awaitFile(t, first, "/data/log/wal/spare-release")
	first.Detach()

	// The stream's writer was behind when the disk filled up. The log's old reserves are enough for the rest.
	second := disk.Mount()
	streams := bt.ValueOf[[]fs.DirEntry](t)(second.ReadDir("/data/streams/1"))
	segment := filepath.Join("/data/streams/1", streams[0].Name(), "00000000000000000000.segment")
	bt.Must(t, files.Truncate(second, segment, messages*size-reserve/2))
	disk.SetFree(0)
	config.Machine.Files = second
	b, err = broker.Start(t.Context(), config)
	bt.Must(t, err)
	defer stopKilled(b)
	c = bt.NewClient(t, b)
	bt.Must(t, c.Qos(messages, 0, false))
	deliveries, err := c.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)
	for range messages {
		bt.Next(t, deliveries)
	}
	disk.SetFree(1 << 30)
	awaitFile(t, second, "/data/log/wal/spare-start")
}

func awaitFile(t *testing.T, system files.System, path string) {
	t.Helper()
	wait.Until(t, path, func() error {
		_, err := system.Stat(path)
		return err
	})
}

// A failed log commits nothing more, so a stop has nothing to wait for.
func TestAStopEndsAtOnceIfTheLogFailsMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memdisk.New(1)
		b, err := broker.Start(t.Context(), onDisk(disk, "/data"))
		bt.Must(t, err)
		synctest.Wait()
		disk.LosePower()
		began := time.Now()
		stopKilled(b)
		if took := time.Since(began); took > time.Second {
			t.Errorf("Stop took %v, want at most a second", took)
		}
	})
}
