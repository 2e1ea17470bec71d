package survivor

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// newOutdatedStandby returns a standby whose stream has had a segment for each of its two messages. A catch-up has
// removed the first one. The returned checkpoint, at index 3, still lists both.
func newOutdatedStandby(t *testing.T, isFinished bool) (s *stoppedStandby, checkpoint []byte) {
	s = newStoppedStandby(t, 1, queue.Settings{Stream: queue.StreamSettings{SegmentBytes: 1, MaxBytes: 1 << 30, FilterBytes: 16}})
	state := queue.NewMachine()
	streams, err := openStreams(streamsConfig(s.data, 1), state)
	testsupport.Must(t, err)
	defer streams.Close()
	testsupport.Must(t, replayRange(s.log, 1, 0, 3, applyToQueues(state, streams)))
	testsupport.Must(t, streams.Sync())
	atLeader := state.Streams().Segments()
	atLeader[1].Segments = atLeader[1].Segments[1:]
	testsupport.Must(t, streams.CatchUp(atLeader, 50))
	if isFinished {
		testsupport.Must(t, streams.DropTarget())
	}
	var file bytes.Buffer
	testsupport.Must(t, raftgroup.WithHead(raftgroup.Head{}, state.Checkpoint)(&file))
	return s, file.Bytes()
}

// expectSegments promotes the cut at index 3, and checks the first offset of each listed segment.
func (s *stoppedStandby) expectSegments(want ...uint64) {
	s.t.Helper()
	state, _ := s.promote(3)
	var got []uint64
	for _, segment := range state.Streams().Segments()[1].Segments {
		got = append(got, segment.First)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the stream's segments begin at %v, want %v", got, want)
	}
}

func (s *stoppedStandby) writeCheckpoint(checkpoint []byte) {
	testsupport.Must(s.t, s.log.Checkpoint(1, entry.Position{Term: 1, Index: 3}, func(w io.Writer) error {
		_, err := w.Write(checkpoint)
		return err
	}))
}

func TestAPromotionForgetsTheSegmentsThatAnInterruptedCatchUpRemoved(t *testing.T) {
	s, checkpoint := newOutdatedStandby(t, false)
	s.writeCheckpoint(checkpoint)
	s.expectSegments(1)
	if _, err := s.data.Files.Stat(filepath.Join(streamfiles.Directory("/", 1), "catch-up")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the catch-up outlasts the promotion (%v), want its file removed", err)
	}
}

// Without a catch-up, an absent segment is damage, which the broker must report.
func TestAPromotionKeepsALostSegmentListed(t *testing.T) {
	s, checkpoint := newOutdatedStandby(t, true)
	s.writeCheckpoint(checkpoint)
	s.expectSegments(0, 1)
}
