package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// volume is a small file system in memory. Like a new ext4, it has the folder lost+found.
type volume struct {
	t   *testing.T
	dir string
}

func mount(t *testing.T, dir string) volume {
	t.Helper()
	bt.Must(t, os.MkdirAll(dir, 0o700))
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1g,nr_inodes=1000"); err != nil {
		testsupport.Impossible(t, "mounting a small tmpfs requires root: "+err.Error())
	}
	t.Cleanup(func() { bt.Must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	bt.Must(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	return volume{t, dir}
}

// link mounts a volume elsewhere, and links it at the path.
func link(t *testing.T, path string) volume {
	t.Helper()
	v := mount(t, t.TempDir())
	bt.Must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.Symlink(v.dir, path)))
	return v
}

// setFree shrinks or grows the volume.
func (v volume) setFree(bytes int64) {
	v.t.Helper()
	wait.Until(v.t, "the volume's new size", func() error { // The broker may write between the two calls.
		var stat syscall.Statfs_t
		bt.Must(v.t, syscall.Statfs(v.dir, &stat))
		used := int64(stat.Blocks-stat.Bfree) * int64(stat.Bsize)
		return syscall.Mount("tmpfs", v.dir, "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", used+bytes))
	})
}

func (v volume) ballast(name string) string { return filepath.Join(v.dir, "lost+found", name) }

// useUp takes all of a volume's bytes or inodes, and returns the function that gives them back.
type useUp func(volume) (free func())

var shortages = map[string]useUp{"bytes": volume.useUpBytes, "inodes": volume.useUpInodes}

func (v volume) useUpBytes() (free func()) {
	bt.Must(v.t, os.WriteFile(v.ballast("page"), []byte{1}, 0o600)) // The size 0 would mean no limit.
	v.setFree(0)
	return func() { v.setFree(2 * freeLimit) }
}

func (v volume) useUpInodes() (free func()) {
	taken := 0
	for os.WriteFile(v.ballast(strconv.Itoa(taken)), nil, 0o600) == nil {
		taken++
	}
	return func() {
		for i := range taken {
			bt.Must(v.t, os.Remove(v.ballast(strconv.Itoa(i))))
		}
	}
}

// awaitAlarm waits until the disk alarm is on or off, and returns what the broker says is short.
func awaitAlarm(t *testing.T, b *broker.Broker, isOn bool) (shortage string) {
	t.Helper()
	wait.For(t, fmt.Sprint("the disk alarm to be ", isOn), func() bool {
		node := bt.Get[map[string]any](t, b, "nodes/b1")
		shortage, _ = node["disk_shortage"].(string)
		return node["disk_free_alarm"] == isOn
	})
	return shortage
}

func awaitReserves(t *testing.T, data string) {
	t.Helper()
	wait.Until(t, "the log's reserves", func() error {
		info, err := os.Stat(filepath.Join(data, "log", "wal", "spare-release"))
		if err == nil && info.Size() < 8*mib {
			return errors.New("the file is not complete")
		}
		return err
	})
}

func TestTheAlarmWatchesAVolumeAtAnyFolder(t *testing.T) {
	t.Parallel()
	for _, folder := range []string{"log", "log/wal", "log/index", "log/checkpoints", "streams", "streams/1", "shadow"} {
		for how, attach := range map[string]func(*testing.T, string) volume{"mounted": mount, "linked": link} {
			t.Run(filepath.Join(folder, how), func(t *testing.T) {
				t.Parallel()
				data := t.TempDir()
				v := attach(t, filepath.Join(data, folder))
				b := start(t, data, nil)
				c := bt.NewClient(t, b)
				c.Declare("s", asStream)
				c.PublishRange("s", 0, 10)

				v.setFree(freeLimit / 2)
				testsupport.ExpectText(t, "the shortage", awaitAlarm(t, b, true), filepath.Join(data, folder)+" has 2")
				v.setFree(2 * freeLimit)
				awaitAlarm(t, b, false)

				free := v.useUpInodes()
				testsupport.ExpectText(t, "the shortage", awaitAlarm(t, b, true), "free inodes")
				free()
				awaitAlarm(t, b, false)

				bt.Must(t, stop(b))
				expectStream(t, start(t, data, nil), "s", 10)
				bt.ValueOf[fs.FileInfo](t)(os.Stat(v.ballast("")))
			})
		}
	}
}

func TestABrokerStartsWithoutRoomForItsStreams(t *testing.T) {
	t.Parallel()
	for name, useUp := range shortages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := t.TempDir()
			c := bt.NewClient(t, start(t, first, nil))
			for name, arguments := range map[string]amqp091.Table{"s": asStream, "deleted": asStream, "q": nil} {
				c.Declare(name, arguments)
				c.PublishRange(name, 0, 100)
			}
			data := bt.CrashCopy(t, first)
			bt.Must(t, os.RemoveAll(filepath.Join(data, "streams"))) // Only the log has the messages.
			bt.Must(t, os.WriteFile(filepath.Join(data, broker.LostStreamsFile), nil, 0o600))
			free := useUp(mount(t, filepath.Join(data, "streams")))

			b := start(t, data, nil)
			awaitAlarm(t, b, true)
			c = bt.NewClient(t, b)
			c.ExpectQueue("q", strings.Join(bt.Numbers(100), " "))
			bt.ValueOf[int](t)(c.QueueDelete("deleted", false, false, false))
			free()
			expectStream(t, b, "s", 100)
			awaitAlarm(t, b, false)
			bt.Must(t, stop(b))
		})
	}
}

func TestConsumersMakeRoomAfterAStartOnAFullVolume(t *testing.T) {
	t.Parallel()
	const messages = 24
	for name, useUp := range shortages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := mount(t, t.TempDir()).dir
			fillQueue(bt.NewClient(t, start(t, first, nil)), "q", messages)
			awaitReserves(t, first)
			v := mount(t, t.TempDir())
			bt.Must(t, os.CopyFS(v.dir, os.DirFS(bt.CrashCopy(t, first))))
			useUp(v)

			b := start(t, v.dir, nil)
			awaitAlarm(t, b, true)
			deliveries := bt.NewClient(t, b).Subscribe("q")
			for range messages {
				bt.Must(t, bt.Next(t, deliveries).Ack(false))
			}
			wait.For(t, "the log to drop the consumed messages", func() bool {
				segments, _ := filepath.Glob(filepath.Join(v.dir, "log", "wal", "0*")) // The pattern is valid.
				return len(segments) == 1
			})
			bt.Must(t, stop(b))
		})
	}
}

func TestABrokerStartsAgainAndAgainWithoutFreeInodes(t *testing.T) {
	t.Parallel()
	running := mount(t, t.TempDir())
	bt.NewClient(t, start(t, running.dir, nil)).Declare("q", nil)
	awaitReserves(t, running.dir)
	for round := range 3 {
		v := mount(t, t.TempDir())
		bt.Must(t, os.CopyFS(v.dir, os.DirFS(bt.CrashCopy(t, running.dir))))
		bt.Must(t, errors.Join(os.RemoveAll(v.ballast("")), os.Mkdir(v.ballast(""), 0o700)))
		v.useUpInodes()
		t.Logf("start %d", round)
		b := start(t, v.dir, nil)
		awaitAlarm(t, b, true)
		bt.NewClient(t, b).ExpectEmpty("q")
		running = v
	}
}

func TestAnAlarmEndsIfDeadBytesCanEndIt(t *testing.T) {
	t.Parallel()
	v := mount(t, t.TempDir())
	b := start(t, v.dir, nil)
	c := bt.NewClient(t, b)
	fillQueue(c, "kept", 64)
	fillQueue(c, "purged", 6) // The newest segment has these.
	awaitReserves(t, v.dir)
	v.setFree(freeLimit - 3*mib)
	awaitAlarm(t, b, true)
	c = bt.NewClient(t, b)
	bt.ValueOf[int](t)(c.QueuePurge("purged", false))
	awaitAlarm(t, b, false)
	c.ExpectReady("kept", 64)
}

// countingDisk counts the syncs of streams' files instead of making them.
type countingDisk struct {
	files.System
	syncs atomic.Int64
}

type countedFile struct {
	files.File
	syncs *atomic.Int64
}

func (d *countingDisk) SyncDirectory(string) error { return nil }

func (d *countingDisk) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	f, err := d.System.OpenFile(path, flag, perm)
	if err != nil || !strings.Contains(path, "/streams/") {
		return f, err
	}
	return countedFile{f, &d.syncs}, nil
}

func (f countedFile) SyncData() error { return f.Sync() }

func (f countedFile) Sync() error {
	f.syncs.Add(1)
	return nil
}

// The limit holds for the whole process, so this test runs alone.
func TestAThousandBusyStreamsNeedNoFsyncAndFewOpenFiles(t *testing.T) {
	const streams, rounds = 1000, 3
	var limit syscall.Rlimit
	bt.Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	bt.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 1024, Max: limit.Max}))
	t.Cleanup(func() { bt.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) })
	data, disk := t.TempDir(), &countingDisk{System: files.OS}
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Data, c.Machine.Files = data, disk })
	c := bt.NewClient(t, b)
	for _, name := range bt.Numbers(streams) {
		c.Declare(name, asStream)
		c.Bind(name, "", "amq.fanout")
	}
	for round, body := range bt.Numbers(rounds) {
		c.ExpectConfirms("amq.fanout", "", body, true)
		expectStream(t, b, strconv.Itoa(streams-1), round+1)
	}
	if syncs := disk.syncs.Load(); syncs > 0 {
		t.Errorf("the streams' files were synced %d times before any checkpoint, want never", syncs)
	}
	bt.Must(t, stop(b))
	b = start(t, data, disk)
	for i := 0; i < streams; i += 111 {
		expectStream(t, b, strconv.Itoa(i), rounds)
	}
}
