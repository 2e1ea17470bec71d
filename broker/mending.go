package broker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/survivor"
	"github.com/mirrormq/mirrormq/broker/internal/storage/damage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// ErrStreamsMissing is returned by a start that misses a volume of the streams, or all files of a stream of which no
// other broker has a replica.
var ErrStreamsMissing = damage.ErrStreamsMissing

// LostStreamsFile names the file in the data directory that lets one start go on despite ErrStreamsMissing.
const LostStreamsFile = damage.ConsentFile

// ErrDefinitionsLost is returned by the start of a single broker whose log may have lost a change of its definitions.
var ErrDefinitionsLost = damage.ErrDefinitionsLost

// LostDefinitionsFile names the file in the data directory that lets one start go on despite ErrDefinitionsLost.
const LostDefinitionsFile = damage.DefinitionsConsentFile

// ErrNoReplay stops a broker once all replicas of a group have lost an entry that they must replay.
var ErrNoReplay = damage.ErrNoReplay

// newMender returns the part that handles damage to the log, and gives it to the readers of bodies.
func newMender(b *Broker, store *log.Log) *damage.Mender {
	m := &damage.Mender{Config: damage.Config{
		Runtime: b.runtime(), Log: store, Suspects: &b.suspects, Groups: &b.groups, Fetch: b.bodies.FetchEntry,
		Notes:   damage.OpenNotes(b.config.files(), store.DamagedDirectory(), b.logger),
		Replica: b.cluster.Elections.Replica, Fail: b.life.Fail,
		FormatLevel: func() uint64 { return b.metadata.FormatLevel() },
		Checkpoint: func(g entry.GroupID) {
			for l, checkpoints := range b.loops {
				if checkpoints != nil && checkpoints.Group() == g {
					l.Call(checkpoints.RequestAtOnce)
				}
			}
		},
	}}
	b.bodies.MendWith(store, m.Mend)
	return m
}

// checkDisks runs before any group is opened. It refuses a missing volume, and brings a single broker's topology past
// the entries that it has lost, if the operator has consented.
func checkDisks(b *Broker, store *log.Log) error {
	if err := damage.AdoptVolumes(b.config.files(), b.config.Data, b.logger); err != nil {
		return err
	}
	if !datadir.IsStandalone(b.config.dataDirectory()) {
		return nil
	}
	s := damage.DefinitionsSalvage{Log: store, Notes: b.mender.Notes, Self: b.layout.ID(), Members: b.layout.Members()}
	if err := s.Run(b.config.files(), b.config.Data); err != nil {
		return fmt.Errorf("the definitions: %w", err)
	}
	return nil
}

// checkDefinitions returns ErrDefinitionsLost if a stopped broker's start would. It changes no file.
func checkDefinitions(c Config) error {
	if !datadir.IsStandalone(c.dataDirectory()) {
		return nil
	}
	store, err := log.Open(c.logDirectory(), survivor.ReadOnly(files.NewOverlay()))
	if err != nil {
		return nil // Check leaves all other damage to log.Verify.
	}
	defer func() { _ = store.Close() }()
	if err := damage.CheckDefinitions(store, c.files(), c.Data); errors.Is(err, ErrDefinitionsLost) {
		return fmt.Errorf("the definitions: %w", err)
	}
	return nil
}

// startsAlone reports whether the broker is starting, and has a group's only replica.
func (d diskReplicas) startsAlone(id entry.GroupID) bool {
	layout := d.broker.layout
	return slices.Equal(layout.BrokersOf(id), []string{layout.Self()}) && !d.broker.running
}

// salvage brings a group's state past the entries that it has lost, if no other broker has a replica. It then replaces
// the description of the state's checkpoint, and returns the messages that it has removed.
func (d diskReplicas) salvage(id entry.GroupID, state *queue.Machine, streams *streamfiles.Copy, from *raftgroup.CheckpointInfo) ([]queue.Removed, error) {
	if !d.startsAlone(id) {
		return nil, nil
	}
	s := damage.Salvage{Log: d.log, Notes: d.broker.mender.Notes, Group: id, Self: d.broker.layout.ID(), State: state, Streams: streams}
	s.Now = d.broker.clock.Group(id).Now
	needed, err := s.IsNeeded()
	if needed && err == nil {
		*from, err = s.Run()
	}
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", id, err)
	}
	return s.Removed, nil
}

// openReplica is openRaft for a replica whose log may be damaged. A standby hides nothing, because its new term would
// depose the other site's leader.
func (d diskReplicas) openReplica(l *raftgroup.Loop, id entry.GroupID, from raftgroup.CheckpointInfo) (_ *replicate.Node, _ *raftgroup.Checkpointer, err error) {
	b, in := d.broker, d.stores
	if !b.running && !b.beganAsStandby && !d.startsAlone(id) {
		if in.damaged, err = b.mender.Hide(id); err != nil {
			return nil, nil, fmt.Errorf("group %d: %w", id, err)
		}
	}
	return b.openRaft(l, id, in, from)
}
