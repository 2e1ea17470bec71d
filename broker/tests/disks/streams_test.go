package disks

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAMissingVolumeIsNoticedBeforeTheFirstCheckpoint(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	b := start(t, running, nil)
	c := bt.NewClient(t, b)
	c.Declare("s", asStream)
	c.PublishRange("s", 0, 10)
	expectStream(t, b, "s", 10)
	for _, folder := range []string{"streams", filepath.Join("streams", fmt.Sprint(bt.GroupOf(t, b, "s")))} {
		data := bt.CrashCopy(t, running)
		point, volume := filepath.Join(data, folder), filepath.Join(t.TempDir(), "volume")
		unmount := func() { bt.Must(t, errors.Join(os.Rename(point, volume), os.Mkdir(point, 0o700))) }
		remount := func() { bt.Must(t, errors.Join(os.RemoveAll(point), os.Rename(volume, point))) }
		expectRefusal := func(when string) {
			t.Helper()
			_, err := broker.Start(t.Context(), broker.Config{Name: "b1", Data: data, AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0"})
			testsupport.ExpectError(t, "a start "+when, err, broker.ErrStreamsMissing)
		}
		unmount()
		expectRefusal("without " + folder)
		remount()
		expectStream(t, start(t, bt.CrashCopy(t, data), nil), "s", 10)

		unmount()
		bt.Must(t, os.WriteFile(filepath.Join(data, broker.LostStreamsFile), nil, 0o600))
		without := start(t, data, nil)
		expectStream(t, without, "s", 10) // The log has all messages.
		bt.Must(t, stop(without))
		remount()
		expectRefusal("with the volume that was given up")
	}
}

// fullStreams is a file system in which the streams' segments can get only so many more bytes.
type fullStreams struct {
	files.System
	room atomic.Int64
}

type boundedFile struct {
	files.File
	room *atomic.Int64
}

func (d *fullStreams) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	f, err := d.System.OpenFile(path, flag, perm)
	if err != nil || filepath.Ext(path) != ".segment" {
		return f, err
	}
	return boundedFile{f, &d.room}, nil
}

func (f boundedFile) WriteAt(b []byte, at int64) (int, error) {
	if f.room.Add(-int64(len(b))) < 0 {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, at)
}

// The broker keeps 32 MiB of a group's messages in memory, and reads the others from the log again.
func TestMoreMessagesWaitForRoomThanTheMemoryHolds(t *testing.T) {
	t.Parallel()
	const messages = 40
	body := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, mib) }
	data, disk := t.TempDir(), &fullStreams{System: files.OS}
	b := start(t, data, disk)
	c := bt.NewClient(t, b)
	c.Declare("s", amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": int64(3 * mib)})
	for i := range messages {
		c.PublishConfirmed("s", amqp091.Publishing{Body: body(i)})
	}
	testsupport.ExpectError(t, "the last checkpoint", stop(b), streamfiles.ErrNoRoom)

	c = bt.NewClient(t, start(t, data, disk))
	bt.Must(t, c.Qos(messages, 0, false))
	deliveries, err := c.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": 0})
	bt.Must(t, err)
	room := map[int]int64{0: 35*mib + mib/2, 35: 10 * mib} // The first ends in the middle of a replay.
	for i := range messages {
		if room[i] > 0 {
			disk.room.Store(room[i])
		}
		if got := bt.Next(t, deliveries).Body; !bytes.Equal(got, body(i)) {
			t.Fatalf(bt.BrokenPromise+"got %.8q, want message %d", got, i)
		}
	}
}
