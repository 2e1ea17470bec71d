// Package survivor starts a new cluster from the data of one stopped broker, after the old cluster
// has permanently lost its majority. It implements the commands "mirrormq recover" and "mirrormq salvage", and
// rewrites the data of a promoted standby. Package recovery uses its Takeover for single groups of a running cluster.
package survivor

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/damage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// noCompaction is more slack than any log uses. A compaction would copy an overlay's log into memory.
const noCompaction = 1 << 50

var errReadOnly = errors.New("the data were opened only for reading")

// Survivor is a stopped broker of a cluster that has permanently lost its majority. It can begin a
// new cluster from its own data.
type Survivor struct {
	Broker string `json:"broker"`
	// Cluster is the comma-separated list of the cluster's brokers. ID identifies the cluster.
	Cluster string  `json:"cluster"`
	ID      uint64  `json:"cluster_id"`
	Groups  []Group `json:"groups"`
	// HasHoles says that damage has taken records that a replay needs: see holes.go.
	HasHoles bool `json:"has_holes,omitempty"`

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
	options := log.Options{Alone: true, Mark: queue.MarkBatch, OnDamage: ignoreDamage}
	if overlay != nil {
		options = ReadOnly(overlay)
	}
	if s.log, err = log.Open(filepath.Join(data, "log"), options); err != nil {
		return nil, err
	}
	if overlay == nil { // A replay would write the streams' files below the mount point.
		if err := damage.AdoptVolumes(files.OS, data, slog.New(slog.DiscardHandler)); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	if s.HasHoles, err = hasHoles(s.log); err == nil {
		err = s.readGroups()
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// ReadOnly returns the options for a log that may be damaged, and whose changes stay in an overlay.
func ReadOnly(overlay files.System) log.Options {
	return log.Options{Files: overlay, Alone: true, OnDamage: ignoreDamage, SlackBytes: noCompaction}
}

func ignoreDamage(entry.GroupID, uint64) {}

func (s *Survivor) directory() datadir.Directory {
	return datadir.Directory{Files: files.OrOS(s.overlay), Path: s.data}
}

// Close unlocks the directory. It is idempotent.
func (s *Survivor) Close() error { return s.log.Close() }

// readTopology rebuilds the topology from the log, without the entries that are lost.
func (s *Survivor) readTopology() (*topology.State, error) {
	lost, err := damage.LostDefinitions(s.log)
	if err != nil {
		return nil, err
	}
	if len(lost) > 0 {
		return s.salvageOfDefinitions(nil).Preview()
	}
	state, from, err := raftgroup.Restore(s.log, entry.Topology, topology.New, topology.Restore)
	if err == nil {
		_, err = s.replay(entry.Topology, from.At, applyToTopology(state))
	}
	return state, err
}

// readGroups sets s.topology and s.Groups.
func (s *Survivor) readGroups() error {
	state, err := s.readTopology()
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
	s.Groups = nil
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
		return errReadOnly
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
	if err := s.passDamage(); err != nil {
		return err
	}
	for id := len(members.Groups) - 1; id > 0; id-- {
		if err := s.takeoverOf(entry.GroupID(id), members).Run(); err != nil {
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
	if len(s.log.Holes()) > 0 {
		if err := s.log.ForgetHoles(); err != nil {
			return err
		}
	}
	return errors.Join(datadir.EndRecovery(s.directory()), s.Close())
}

// takeoverOf describes how a queue group goes on in the new cluster with the given members.
func (s *Survivor) takeoverOf(id entry.GroupID, members *memberlist.Members) Takeover {
	_, last, _ := s.log.Bounds(id)
	hard, _ := s.log.HardState(id)
	begins := entry.Position{Term: max(last.Term, hard.Term) + 1, Index: max(last.Index, s.log.LastRefilled(id)) + madeUpEntries}
	return Takeover{
		Data: s.directory(), Log: s.log, Group: id, Voter: s.layout.ID(), Begins: begins,
		Queues: s.topology.Registry().All(), FormatLevel: s.topology.FormatLevel(), Recoveries: members.Recoveries,
	}
}

// writeCheckpoint stores a group's state in a checkpoint that names this broker as the only voter.
func (s *Survivor) writeCheckpoint(id entry.GroupID, at entry.Position, state func(io.Writer) error) error {
	return s.log.Checkpoint(id, at, raftgroup.WithHead(raftgroup.Head{Members: replicate.Members{Voters: []uint64{s.layout.ID()}}}, state))
}

// Lacks returns the groups in which another survivor of the same cluster is ahead of s. If s has holes, it is
// enough that the other is level with it.
func (s *Survivor) Lacks(other *Survivor) (groups []uint32, err error) {
	if other.ID != s.ID || (s.ID == 0 && other.Cluster != s.Cluster) { // A cluster gets its id with its first member list.
		return nil, fmt.Errorf("%s belongs to another cluster: %s", other.Broker, other.Cluster)
	}
	if err := other.checkWhole(); err != nil {
		return nil, err
	}
	for _, theirs := range other.Groups {
		order := s.Group(theirs.ID).end().Compare(theirs.end())
		if order < 0 || (order == 0 && theirs.Has && s.HasHoles && !other.HasHoles) {
			groups = append(groups, theirs.ID)
		}
	}
	return slices.Clip(groups), nil
}

// Group returns the survivor's replica of a group, which it may never have heard of.
func (s *Survivor) Group(id uint32) Group {
	if int(id) < len(s.Groups) {
		return s.Groups[id]
	}
	return Group{ID: id}
}

func (g Group) end() entry.Position { return entry.Position{Term: g.Term, Index: g.Index} }

// checkRole returns an error if the data belong to a standby that has a cut. Begin would replay each log to its
// end. But a standby gets each log at a different pace, so only the removals up to its cut are safe.
func (s *Survivor) checkRole() error {
	r, err := standby.ReadRecord(s.directory())
	if r.Cut != nil {
		return errors.New("the data belong to a standby: start it, and run mirrormq promote")
	}
	return err
}
