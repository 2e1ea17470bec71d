package survivor

import (
	"bytes"
	"io"
	"log/slog"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// formerTerm is the last term that the standby has heard of. Its entries are older.
const formerTerm = 7

// stoppedStandby is the disk of a standby. Entry 1 of group 1 creates a queue, and the entries 2 and 3 each have a message.
type stoppedStandby struct {
	t    *testing.T
	disk *memdisk.Disk
	data datadir.Directory
	log  *log.Log
}

func newStoppedStandby(t *testing.T, seed uint64, settings queue.Settings) *stoppedStandby {
	s := &stoppedStandby{t: t, disk: memdisk.New(seed)}
	s.open()
	var entries []log.Entry
	for i, ops := range [][]byte{queue.AppendCreate(nil, 1, settings), publish("before the cut"), publish("after the cut")} {
		index := uint64(i + 1)
		entries = append(entries, log.Entry{Term: 1, Index: index, Payload: queue.AppendSubmission(queue.AppendBatch(nil, 1), 1, index, ops)})
	}
	s.await(func(done func(error)) {
		s.log.Append(log.Append{Group: 1, Entries: entries, HardState: &log.HardState{Term: formerTerm}, Done: done})
	})
	return s
}

func publish(body string) []byte {
	return append(queueargs.AppendPublish(nil, []entry.QueueID{1}, nil, nil, []byte{0, 0}, len(body)), body...)
}

func (s *stoppedStandby) open() {
	s.data = datadir.Directory{Files: s.disk.Mount(), Path: "/"}
	store, err := log.Open("/log", log.Options{Files: s.data.Files, SegmentBytes: 64 << 10})
	testsupport.Must(s.t, err)
	s.t.Cleanup(func() { _ = store.Close() }) // The power may have failed.
	s.log = store
}

func (s *stoppedStandby) await(write func(done func(error))) {
	written := make(chan error, 1)
	write(func(err error) { written <- err })
	testsupport.Must(s.t, <-written)
}

// promotedRecord returns the record of a promotion, with the cut's index for the topology and each queue group.
func promotedRecord(indexes ...uint64) standby.Record {
	members := &memberlist.Members{
		Version: 2, Cluster: 5, Founders: []string{"s1"}, Next: 2, Replicas: 1, Takeover: new(entry.Takeover),
		Brokers: []memberlist.Member{{Number: 1, Name: "s1", State: memberlist.Active, RaftIDs: []uint64{1}}},
	}
	cut := new(entry.Cut)
	for _, index := range indexes {
		members.Groups = append(members.Groups, memberlist.Placement{Brokers: []uint64{1}, Founders: []uint64{1}})
		cut.Positions = append(cut.Positions, entry.Position{Term: 1, Index: index})
	}
	return standby.Record{Cut: cut, Promoted: members}
}

// promote promotes the cut with that index of group 1, and cuts the power. It returns the group's checkpoint.
func (s *stoppedStandby) promote(index uint64) (*queue.Machine, entry.Position) {
	testsupport.Must(s.t, Promote(s.data, s.log, promotedRecord(0, index), slog.New(slog.DiscardHandler)))
	s.disk.LosePower()
	s.open()
	state, from, err := raftgroup.Restore(s.log, 1, queue.NewMachine, queue.Restore)
	testsupport.Must(s.t, err)
	return state, from.At
}

func TestAPromotedLogBeginsBeyondAllOfTheFormerSite(t *testing.T) {
	s := newStoppedStandby(t, 1, queue.Settings{})
	refilled := log.Entry{Term: 2, Index: 50, Payload: []byte("of an interrupted transfer")}
	s.await(func(done func(error)) { s.log.Refill(1, []log.Entry{refilled}, done) })
	promises, err := datadir.OpenPromises(s.data)
	testsupport.Must(t, err)
	testsupport.Must(t, promises.Keep(1, entry.Position{Term: 99, Index: 99}))

	if _, at := s.promote(2); at.Term <= formerTerm || at.Index <= refilled.Index {
		t.Errorf("the log begins at %v, want it beyond the term %d and the index %d", at, formerTerm, refilled.Index)
	}
	promises, err = datadir.OpenPromises(s.data)
	testsupport.Must(t, err)
	if promised := promises.Of(1); promised != (entry.Position{}) {
		t.Errorf("the group waits for the position %v of the former site, want it free to lead", promised)
	}
}

// readTree returns the contents of all files below a path.
func readTree(system files.System, path string) (all []byte) {
	children, _ := system.ReadDir(path) // A file has none.
	for _, child := range children {
		all = append(all, readTree(system, path+"/"+child.Name())...)
	}
	if file, err := files.Open(system, path); err == nil {
		defer file.Close()
		content, _ := io.ReadAll(file) // A directory has none.
		all = append(all, content...)
	}
	return all
}

func TestAPromotedStreamSurvivesAPowerFailure(t *testing.T) {
	for seed := range uint64(10) {
		s := newStoppedStandby(t, seed, queue.Settings{Stream: queue.StreamSettings{SegmentBytes: 1 << 20, MaxBytes: 1 << 30, FilterBytes: 16}})
		s.promote(2)
		if !bytes.Contains(readTree(s.data.Files, streamfiles.Root("/")), []byte("after the cut")) {
			t.Fatalf("BROKEN PROMISE: with seed %d, the stream's files lack its message", seed)
		}
	}
}

func TestAStandbyIsNotRecovered(t *testing.T) {
	s := &Survivor{data: t.TempDir()}
	testsupport.Must(t, s.checkRole())
	testsupport.Must(t, standby.Record{Cut: &entry.Cut{}}.Write(datadir.Directory{Files: files.OS, Path: s.data}))
	if s.checkRole() == nil {
		t.Error("the data of a standby may be recovered, want a refusal")
	}
}
