package queuegroup

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// The log drops a stream's messages once a checkpoint exists. The test can't see an fsync, so it makes one fail.
func TestNoCheckpointIsWrittenUnlessTheStreamsAreSynced(t *testing.T) {
	for _, suffix := range []string{".segment", ".index"} {
		u, data := newLeaderUnderTest(t, "b1"), t.TempDir()
		files, err := streamfiles.Open(streamfiles.Config{Data: data, Logger: slog.New(slog.DiscardHandler), OnFailure: func(error) {}}, streamfiles.Streams{}, 0)
		testsupport.Must(t, err)
		defer files.Close()
		u.streams.files = files
		ops := queue.AppendCreate(raftgroup.TakeOps(), 9, queue.Settings{Stream: queue.StreamSettings{SegmentBytes: 100, FilterBytes: 16}})
		u.peers[0].Submit(&gateway.Submission{Ops: queue.AppendToStream(ops, 9, "", []chunks.Published{{Entry: chunks.Entry{0, 0, 0, 0}}})})
		u.run()
		testsupport.Must(t, files.Flush())
		paths, _ := filepath.Glob(filepath.Join(data, "streams", "*", "*", "*"+suffix))
		if len(paths) != 1 {
			t.Fatalf("got the files %v, want one with the suffix %s", paths, suffix)
		}
		testsupport.Must(t, errors.Join(os.Remove(paths[0]), os.Mkdir(paths[0], 0o700)))
		var checkpoint bytes.Buffer
		if err := u.Snapshot()(&checkpoint); err == nil || checkpoint.Len() > 0 {
			t.Errorf("got %d bytes and %v although %s can't be synced, want only an error", checkpoint.Len(), err, paths[0])
		}
	}
}

// Replays slow down while this count grows. A reader must not slow itself down: its stream gets a Reserve op
// when it attaches, and it may store its offsets.
func TestOnlyTheMessagesOfQueuesCountAsEnqueues(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	enqueues := &u.config.Counters.Enqueues
	u.publish(1)
	if enqueues.Load() != 1 {
		t.Errorf("got the count %d after a publish to a queue, want 1", enqueues.Load())
	}
	ops := queue.AppendCreate(raftgroup.TakeOps(), 9, queue.Settings{Stream: queue.StreamSettings{SegmentBytes: 100, FilterBytes: 16}})
	ops = queue.AppendToStream(ops, 9, "", []chunks.Published{{Entry: chunks.Entry{0, 0, 0, 0}}})
	u.peers[0].Submit(&gateway.Submission{Ops: queue.AppendStoreOffset(queue.AppendReserve(ops, 9, 64), 9, "reader", 0)})
	u.run()
	if info, _ := u.Replica.State.Streams().Info(9, ""); info.Next != 1 || enqueues.Load() != 1 {
		t.Errorf("got the count %d after %d messages in a stream, want still 1 after one", enqueues.Load(), info.Next)
	}
}
