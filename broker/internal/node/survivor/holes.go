package survivor

import (
	"fmt"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/storage/damage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// A broker whose log has holes can't start in its cluster, because it may have lost what it has acknowledged. A new
// cluster counts on no such ack. So a survivor goes on behind damage as a single broker does: see damage.Salvage.

// hasHoles reports whether a log has lost records, or has a damaged entry that no checkpoint covers.
func hasHoles(l *log.Log) (bool, error) {
	for _, g := range l.Groups() {
		if lost, err := damage.Unreadable(l, g); err != nil || len(lost) > 0 {
			return true, err
		}
	}
	return len(l.Holes()) > 0, nil
}

// checkWhole refuses a directory with holes as the source of a copy, which would not know what it lacks.
func (s *Survivor) checkWhole() error {
	if !s.HasHoles || s.log == nil {
		return nil
	}
	return fmt.Errorf("%w: %s has lost records: recover a copy of this directory by itself, and back it up", log.ErrDamaged, s.data)
}

// passDamage brings each replica past its lost entries. REQUIRES: the broker can't start in its old cluster.
func (s *Survivor) passDamage() error {
	notes := damage.OpenNotes(s.directory().Files, s.log.DamagedDirectory(), slog.New(slog.DiscardHandler))
	if err := s.passDamageInTopology(notes); err != nil {
		return err
	}
	for _, g := range s.Groups[1:] {
		if !g.Has {
			continue
		}
		if err := s.passDamageIn(entry.GroupID(g.ID), notes); err != nil {
			return fmt.Errorf("group %d: %w", g.ID, err)
		}
	}
	return nil
}

// passDamageInTopology needs no file of consent, because the command has warned of HasHoles, and asked.
func (s *Survivor) passDamageInTopology(notes *damage.Notes) error {
	lost, err := damage.LostDefinitions(s.log)
	if err != nil {
		return err
	}
	if len(lost) > 0 {
		s.topology, err = s.salvageOfDefinitions(notes).Accept()
		return err
	}
	if len(s.log.Holes()) == 0 {
		return nil
	}
	_, applied, _ := s.log.Bounds(entry.Topology)
	if err := damage.AcceptHoles(s.log, notes); err != nil {
		return err
	}
	_, err = s.replay(entry.Topology, applied, applyToTopology(s.topology))
	return err
}

func (s *Survivor) salvageOfDefinitions(notes *damage.Notes) *damage.DefinitionsSalvage {
	return &damage.DefinitionsSalvage{Log: s.log, Notes: notes, Self: s.layout.ID(), Members: s.layout.Members()}
}

func (s *Survivor) passDamageIn(id entry.GroupID, notes *damage.Notes) error {
	salvage := damage.Salvage{Log: s.log, Notes: notes, Group: id, Self: s.layout.ID()}
	needed, err := salvage.IsNeeded()
	if err != nil || !needed {
		return err
	}
	if salvage.State, _, err = raftgroup.Restore(s.log, id, queue.NewMachine, queue.Restore); err != nil {
		return err
	}
	if salvage.Streams, err = openStreams(streamsConfig(s.directory(), id), salvage.State); err != nil {
		return err
	}
	defer salvage.Streams.Close()
	_, err = salvage.Run()
	return err
}
