package queuegroup

import (
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// VerifyStreams checks the files of a stopped broker's streams against its checkpoints. The argument "data" is the
// data directory, and "states" holds the groups' checkpoints. VerifyStreams loads one group's state at a time.
func VerifyStreams(data string, states []log.State) (report streamfiles.Report, err error) {
	for _, s := range states {
		if s.Group == entry.Topology {
			continue
		}
		state, err := readState(s)
		if err != nil {
			return report, fmt.Errorf("checkpoint of group %d: %w", s.Group, err)
		}
		report.Verify(data, s.Group, state.Streams().Segments(), state.Applied(), s.Outdated)
	}
	return report, nil
}

// readState loads a group's queues from a checkpoint. It skips the checkpoint's head, which is raft's part of it.
func readState(s log.State) (*queue.Machine, error) {
	r, err := s.Open()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	_, in, err := raftgroup.ReadHead(r)
	if err != nil {
		return nil, err
	}
	return queue.Restore(in)
}
