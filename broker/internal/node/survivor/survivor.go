// Package survivor starts a new cluster from the data of one stopped broker, after the old cluster
// has permanently lost its majority. It implements the commands "mirrormq recover" and "mirrormq salvage", and
// rewrites the data of a promoted standby.
package survivor

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// noCompaction is more slack than any log uses. A compaction would copy an overlay's log into memory.
const noCompaction = 1 << 50

// Survivor is a stopped broker of a cluster that has permanently lost its majority. It can begin a
// new cluster from its own data.
type Survivor struct {
	Broker string `json:"broker"`
	// Cluster is the comma-separated list of the cluster's brokers. ID identifies the cluster.
	Cluster string  `json:"cluster"`
	ID      uint64  `json:"cluster_id"`
	Groups  []Group `json:"groups"`

	data     string
	overlay  files.System // nil unless the data must stay unchanged: see Read
	log      *log.Log
	layout   *placement.Layout
	promises *datadir.Promises // the last log positions of the replicas that this broker has dropped
	topology *topology.State
}

// Group describes the survivor's replica of a group.
type Group struct {
	ID uint32 `json:"id"`
	// Has is true if the survivor has a replica. Term and Index identify the replica's last entry. If there
	// are several survivors, the replica with the latest entry is the most complete.
	Has   bool   `json:"has_copy"`
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	// Queues lists the group's queues as "NAME in VHOST".
	Queues []string `json:"queues"`
}

// Open reads a stopped broker's data. The broker's name may be empty if it is stored in the data
// directory. The directory stays locked until Close.
func Open(data, name string) (*Survivor, error) { return open(data, name, nil) }

// Read is like Open, but changes no file, and so works on a disk that is mounted read-only. Opening a log repairs its
// end, and replaying it appends to the streams' files. Read keeps those changes in memory. The result refuses Begin.
func Read(data, name string) (*Survivor, error) { return open(data, name, files.NewOverlay()) }

func open(data, name string, overlay files.System) (*Survivor, error) {
	found, err := log.Describe(filepath.Join(data, "log"))
	if err != nil {
		return nil, err
	}
	if found.Incarnation == 0 {
		return nil, fmt.Errorf("%s: no broker has used this directory", data)
	}
	s := &Survivor{data: data, overlay: overlay}
	if s.layout, err = datadir.ReadSurvivor(s.directory(), name, found.Incarnation, found.Group); err != nil {
		return nil, err
	}
	s.Broker, s.Cluster, s.ID = s.layout.Self(), strings.Join(s.layout.Names(), ","), s.layout.Members().Cluster
	if s.promises, err = datadir.OpenPromises(s.directory()); err != nil {
		return nil, err
	}
	options := log.Options{Files: overlay}
	if overlay != nil {
		options.SlackBytes = noCompaction
	}
	if s.log, err = log.Open(filepath.Join(data, "log"), options); err != nil {
		return nil, err
	}
	if err := s.readGroups(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Survivor) directory() datadir.Directory {
	return datadir.Directory{Files: files.OrOS(s.overlay), Path: s.data}
}

// Close unlocks the directory. It is idempotent.
func (s *Survivor) Close() error { return s.log.Close() }

// readGroups rebuilds the topology from the log, and fills s.Groups.
func (s *Survivor) readGroups() error {
	state, from, err := raftgroup.Restore(s.log, entry.Topology, topology.New, topology.Restore)
	if err == nil {
		_, err = s.replay(entry.Topology, from.At, applyToTopology(state))
	}
	if err != nil {
		return err
	}
	s.topology = state
	if m := state.Members(); m != nil { // After a crash or a broker's removal, the members in the data directory may be stale.
		s.layout.Update(m)
		if !slices.Contains(s.layout.BothSites(), s.Broker) {
			return fmt.Errorf("%s was removed from its cluster", s.Broker)
		}
		s.Cluster, s.ID = strings.Join(s.layout.Names(), ","), s.layout.Members().Cluster
	}
	for id := range s.layout.Groups() + 1 {
		g := Group{ID: uint32(id), Queues: []string{}}
		if _, last, ok := s.log.Bounds(entry.GroupID(id)); ok && last.Index > 0 {
			g.Has, g.Term, g.Index = true, last.Term, last.Index
		}
		s.Groups = append(s.Groups, g)
	}
	for _, q := range state.Registry().All() {
		// This leaves out the queues in memory, whose groups have higher ids.
		if int(q.Group) < len(s.Groups) {
			g := &s.Groups[q.Group]
			g.Queues = append(g.Queues, q.Name+" in "+q.Vhost)
		}
	}
	return nil
}

// replay applies all of a group's entries after its checkpoint, committed or not. It returns the last position.
func (s *Survivor) replay(g entry.GroupID, checkpoint entry.Position, apply replicate.Apply) (entry.Position, error) {
	_, last, _ := s.log.Bounds(g)
	if last.Index <= checkpoint.Index {
		return checkpoint, nil
	}
	return last, replayRange(s.log, g, checkpoint.Index, last.Index, apply)
}

// Begin turns the survivor into a new cluster of one broker, which others can join. The argument is
// the survivor's address for other brokers; "" keeps the old address. If Begin is interrupted, it
// must be called again before the broker starts.
func (s *Survivor) Begin(backbone string) error {
	if s.overlay != nil {
		return errors.New("the data were opened only for reading")
	}
	if err := s.checkRole(); err != nil {
		return err
	}
	members, err := s.layout.Survivor(backbone)
	if err != nil {
		return err
	}
	// Save the new members first, so that the old brokers can't reach this broker even if a later step
	// fails.
	if err := datadir.KeepSurvivor(s.directory(), members); err != nil {
		return err
	}
	for id := len(members.Groups) - 1; id > 0; id-- {
		if err := s.takeOverGroup(entry.GroupID(id)); err != nil {
			return fmt.Errorf("group %d: %w", id, err)
		}
	}
	// A promise records how far a dropped replica had acknowledged its log. The new cluster relies on no such ack, so
	// void the promises. Also erase any record of a standby site.
	if err := errors.Join(s.promises.Void(), standby.Record{}.Write(s.directory())); err != nil {
		return err
	}
	// Survive sets the new members, deletes the queues in memory, and stops the links.
	s.topology.Survive(members)
	_, last, _ := s.log.Bounds(entry.Topology)
	if err := s.writeCheckpoint(entry.Topology, last, s.topology.Checkpoint); err != nil {
		return fmt.Errorf("the topology: %w", err)
	}
	return errors.Join(datadir.EndRecovery(s.directory()), s.Close())
}

// takeOverGroup makes the local replica the only voter of a queue group. If there is no local replica, it
// recreates the group's queues without messages.
func (s *Survivor) takeOverGroup(id entry.GroupID) error {
	state, from, err := raftgroup.Restore(s.log, id, queue.NewMachine, queue.Restore)
	if err != nil {
		return err
	}
	streams, err := openStreams(streamsConfig(s.directory(), id), state)
	if err != nil {
		return err
	}
	defer streams.Close()
	apply := applyToQueues(state, streams)
	last, err := s.replay(id, from.At, apply)
	if err != nil {
		return err
	}
	if last.Index == 0 { // This broker has no replica of the group.
		var ops []byte
		for _, q := range s.topology.Registry().All() {
			if q.Group == id {
				ops = queue.AppendCreate(ops, q.ID, queueargs.Defaults{}.Settings(q))
			}
		}
		// If this broker has deleted an earlier replica of the group, it remembers that replica's last position (a
		// promise). A replica doesn't lead while its log is behind its promise, so the new log starts there.
		last = s.promises.Of(id)
		last.Term, last.Index = max(last.Term, 1), max(last.Index, 1)
		// Apply the ops as a made-up entry. Its term is 0, because queues ignore it.
		if err := apply(0, last.Index, batchOf(time.Now().UnixNano(), ops)); err != nil {
			return err
		}
	}
	for _, q := range s.topology.Registry().All() {
		if q.Group == id && q.IsStream() {
			queue.AddLostStream(state, q.ID, queueargs.Defaults{}.Settings(q))
		}
	}
	streams.Apply(jumpStreams(s.topology, state, state.Queues()...), state.Applied())
	if err := streams.Sync(); err != nil {
		return err
	}
	if err := s.writeCheckpoint(id, last, state.Checkpoint); err != nil {
		return err
	}
	// An interrupted transfer from a former leader may have left the file "catch-up" among the streams' files. That
	// file describes the transfer's target, the leader's checkpoint, and would make the next start trust the segments
	// of that checkpoint. DropTarget deletes it.
	return streams.DropTarget()
}

// writeCheckpoint stores a group's state in a checkpoint that names this broker as the only voter.
func (s *Survivor) writeCheckpoint(id entry.GroupID, at entry.Position, state func(io.Writer) error) error {
	return s.log.Checkpoint(id, at, raftgroup.WithHead(raftgroup.Head{Members: replicate.Members{Voters: []uint64{s.layout.ID()}}}, state))
}

// Lacks returns the groups in which another survivor of the same cluster is ahead of s.
func (s *Survivor) Lacks(other *Survivor) (groups []uint32, err error) {
	if other.ID != s.ID || other.Cluster != s.Cluster || len(other.Groups) != len(s.Groups) {
		return nil, fmt.Errorf("%s belongs to another cluster, or knows different members or groups: %s", other.Broker, other.Cluster)
	}
	for i, g := range s.Groups {
		o := other.Groups[i]
		if (entry.Position{Term: g.Term, Index: g.Index}).Compare(entry.Position{Term: o.Term, Index: o.Index}) < 0 {
			groups = append(groups, g.ID)
		}
	}
	return slices.Clip(groups), nil
}

// checkRole returns an error if the data belong to a standby that has a cut. Begin would replay each log to its
// end. But a standby gets each log at a different pace, so only the removals up to its cut are safe.
func (s *Survivor) checkRole() error {
	r, err := standby.ReadRecord(s.directory())
	if r.Cut != nil {
		return errors.New("the data belong to a standby: start it, and run mirrormq promote")
	}
	return err
}
