package damage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// A single broker can go on without a lost entry of its topology. But the registry would then disagree with the queue
// groups, and the Reconciler would delete sound messages as leftovers. So the groups' logs stand in for the lost entry:
//
//	the groups have                             the lost entry has   the repair
//	messages in an unknown vhost                created that vhost   create it, without permissions
//	messages of an unknown queue                declared it          declare it, with the arguments that its group knows
//	the same, but a gone queue has its name     deleted that one     delete it
//	a queue that has completed an unknown move  switched its group   register it in its new group
//
// The repairs take the lost entry's place, so later entries find what they refer to: a binding finds its queue, and a
// declaration its vhost. That takes three replays, because each kind of repair can make the next one unnecessary.
//
// Nothing tells whether the lost entry has deleted a user or withdrawn a right. So the broker refuses to start until an
// operator consents. The earlier rights then hold, and a note tells the operator to check them.

// DefinitionsConsentFile is the file in the data directory with which an operator accepts that, for one start.
const DefinitionsConsentFile = "accept-lost-definitions"

// ErrDefinitionsLost says that damage has taken a change of a single broker's definitions, or may have.
var ErrDefinitionsLost = errors.New("damage may have undone a recent change, such as the deletion of a user or a right")

// recovered begins the name of a queue whose own name is unknown or taken. It is also the vhost of a queue that could
// belong to several.
const recovered = "recovered"

// DefinitionsSalvage brings the topology of a single broker, or of a survivor, past its unreadable entries. It serves
// one call.
type DefinitionsSalvage struct {
	Log     *log.Log
	Notes   *Notes
	Self    uint64              // this broker's raft id
	Members *memberlist.Members // from the data directory

	found *census
	lost  []uint64 // the indexes of the entries that are known to be lost

	// These are the repairs.
	vhosts  []string
	gone    []*topology.Queue
	revived []*topology.Queue
}

// CheckDefinitions returns ErrDefinitionsLost if a single broker's log has lost an entry of the topology, or has holes,
// unless the DefinitionsConsentFile exists.
func CheckDefinitions(l *log.Log, system files.System, data string) error {
	_, err := needsSalvage(l, system, data)
	return err
}

func needsSalvage(l *log.Log, system files.System, data string) (bool, error) {
	lost, err := LostDefinitions(l)
	if err != nil || len(lost)+len(l.Holes()) == 0 {
		return false, err
	}
	if !hasConsent(system, data, DefinitionsConsentFile) {
		return false, ErrDefinitionsLost
	}
	return true, nil
}

// LostDefinitions returns the indexes of the topology's entries that are known to be lost.
func LostDefinitions(l *log.Log) (lost []uint64, err error) {
	err = readTopologyEntries(l, func(log.Entry) error { return nil }, func(index uint64) error {
		lost = append(lost, index)
		return nil
	})
	return lost, err
}

// Run is CheckDefinitions, followed by Accept if anything is lost. Call it before any group is opened, and
// log.Log.ForgetHoles after the Salvage of all groups.
func (s *DefinitionsSalvage) Run(system files.System, data string) error {
	isNeeded, err := needsSalvage(s.Log, system, data)
	if isNeeded {
		_, err = s.Accept()
	}
	return err
}

// Preview returns the topology with its repairs, and writes nothing.
func (s *DefinitionsSalvage) Preview() (*topology.State, error) {
	known, err := s.plan()
	if err != nil {
		return nil, err
	}
	return known.State, nil
}

func (s *DefinitionsSalvage) plan() (known *replayedTopology, err error) {
	if s.lost, err = LostDefinitions(s.Log); err != nil {
		return nil, err
	}
	if s.found, err = takeCensus(s.Log); err != nil {
		return nil, err
	}
	for _, step := range []func(*replayedTopology){s.planVhostsAndDeletions, s.planDeclarations, s.settleMoves} {
		if known, err = s.replay(); err != nil {
			return nil, err
		}
		step(known)
	}
	return known, nil
}

// Accept is like Preview, but names the losses, and writes a checkpoint. After a crash it can run again.
func (s *DefinitionsSalvage) Accept() (*topology.State, error) {
	known, err := s.plan()
	if err == nil {
		err = s.writeNotes(known)
	}
	if err != nil {
		return nil, err
	}
	// A group refuses a move whose epoch is not above its last one.
	at, err := extend(s.Log, entry.Topology, s.found.epoch)
	if err == nil {
		err = known.apply(log.Entry{Term: at.Term, Index: at.Index})
	}
	if err != nil {
		return nil, err
	}
	head := raftgroup.Head{Members: replicate.Members{Voters: []uint64{s.Self}}}
	return known.State, s.Log.Checkpoint(entry.Topology, at, raftgroup.WithHead(head, known.Checkpoint))
}

// replay applies the readable entries, and the repairs that are planned so far. A hole may have taken the last entries
// without a trace, so the repairs also follow the log's end.
func (s *DefinitionsSalvage) replay() (*replayedTopology, error) {
	known, err := restoreTopology(s.Log)
	if err != nil {
		return nil, err
	}
	repair := func(index uint64) error { return s.repair(known, index) }
	if err := readTopologyEntries(s.Log, known.apply, repair); err != nil {
		return nil, err
	}
	return known, repair(known.Applied() + 1)
}

// repair takes the place of the entry at an index. Each repair happens only once.
func (s *DefinitionsSalvage) repair(known *replayedTopology, index uint64) error {
	var ops []byte
	if known.FormatLevel() == 0 {
		ops = topology.AppendRaiseFormatLevel(ops, topology.LowestLevel)
	}
	if m := known.Members(); m != nil && m.Version < s.Members.Version { // A list is accepted only after its predecessor.
		for version := m.Version + 1; version <= s.Members.Version; version++ {
			next := *s.Members
			next.Version = version
			ops = topology.AppendPutMembers(ops, &next)
		}
	}
	for _, name := range s.vhosts {
		if _, there := known.Vhost(name); !there && !known.deletedVhosts[name] {
			ops = topology.AppendPutVhost(ops, topology.Vhost{Name: name})
		}
	}
	for _, q := range s.gone {
		ops = topology.AppendDeleteQueue(ops, q.Vhost, q.Name, q.ID)
	}
	batch := topology.AppendSubmission(topology.AppendBatch(nil, 0), 0, index, ops)
	if err := known.apply(log.Entry{Index: index, Payload: batch}); err != nil {
		return err
	}
	for _, q := range s.revived {
		if known.lacks(q.ID) && known.Queue(q.Vhost, q.Name) == nil {
			known.Revive(q, q.Group)
		}
	}
	return nil
}

// unregistered returns the queues with messages that the topology has never heard of, ordered by id.
func (s *DefinitionsSalvage) unregistered(known *replayedTopology) (queues []*foundQueue) {
	for id, q := range base.InKeyOrder(s.found.queues) {
		if q.hasMessages && known.lacks(id) {
			queues = append(queues, q)
		}
	}
	return queues
}

func (s *DefinitionsSalvage) planVhostsAndDeletions(known *replayedTopology) {
	for _, q := range s.unregistered(known) {
		vhost := q.settings.Vhost
		if _, there := known.Vhost(vhost); !there && vhost != "" && !slices.Contains(s.vhosts, vhost) {
			s.vhosts = append(s.vhosts, vhost)
		}
		if other := known.Queue(vhost, q.settings.Name); other != nil && s.found.queues[other.ID] == nil {
			s.gone = append(s.gone, other)
		}
	}
}

func (s *DefinitionsSalvage) planDeclarations(known *replayedTopology) {
	planned := make(map[apitypes.QueueName]bool)
	for _, found := range s.unregistered(known) {
		q := queueargs.RecordOf(found.id, found.settings)
		q.Group = found.group
		if found.isStream {
			q.Type, q.Arguments = "stream", amqp.Table{"x-queue-type": "stream"}
		}
		if q.Vhost == "" {
			q.Vhost = known.vhostForStrays()
		}
		name := apitypes.QueueName{Vhost: q.Vhost, Name: q.Name}
		isTaken := planned[name] || known.Queue(q.Vhost, q.Name) != nil
		if isTaken || q.Name == "" || !objects.ValidName(q.Name) || !q.MayRevive() {
			q.Name = fmt.Sprintf("%s-%016x", recovered, uint64(q.ID))
		}
		planned[name] = true
		s.revived = append(s.revived, q)
	}
}

func (s *DefinitionsSalvage) settleMoves(known *replayedTopology) {
	for id, found := range base.InKeyOrder(s.found.queues) {
		if q := known.QueueByID(id); q != nil && q.Group != found.group && found.arrival >= max(q.Epoch, 1) {
			known.Settle(q, found.group)
		}
	}
}

// writeNotes sets the lost entries aside, and names them. The declared queues are named beside the first file.
func (s *DefinitionsSalvage) writeNotes(known *replayedTopology) error {
	var paths []string
	notes := make(map[string][]apitypes.SetAside)
	inHoles := apitypes.ChangeInDoubt
	for _, index := range s.lost {
		if !s.Log.Has(entry.Topology, index) {
			inHoles = apitypes.ChangeLost
			continue
		}
		kept, err := setAsideLost(s.Log, entry.Topology, index)
		if err != nil {
			return err
		}
		paths = append(paths, kept)
		notes[kept] = []apitypes.SetAside{{File: kept, Definitions: apitypes.ChangeLost}}
	}
	for _, kept := range filesOfHoles(s.Log) {
		paths = append(paths, kept)
		notes[kept] = []apitypes.SetAside{{File: kept}, {File: kept, Definitions: inHoles}}
	}
	if len(paths) == 0 {
		return errors.New("entries of the definitions are missing, although the log has no hole")
	}
	for _, q := range s.revived {
		if known.QueueByID(q.ID) != nil {
			notes[paths[0]] = append(notes[paths[0]], apitypes.SetAside{Vhost: q.Vhost, Queue: q.Name, File: paths[0], Definitions: apitypes.QueueDeclared})
		}
	}
	for kept, losses := range base.InKeyOrder(notes) {
		if err := s.Notes.write(kept, entry.Topology, losses); err != nil {
			return err
		}
	}
	return nil
}

// filesOfHoles returns the file that keeps the bytes of each hole. Holes may share a file.
func filesOfHoles(l *log.Log) (paths []string) {
	for _, h := range l.Holes() {
		paths = append(paths, filepath.Join(l.DamagedDirectory(), h.Kept))
	}
	return paths
}

// replayedTopology is a topology that remembers what its replay has deleted.
type replayedTopology struct {
	*topology.State
	deletedQueues map[entry.QueueID]bool
	deletedVhosts map[string]bool
}

func restoreTopology(l *log.Log) (*replayedTopology, error) {
	state, _, err := raftgroup.Restore(l, entry.Topology, topology.New, topology.Restore)
	return &replayedTopology{state, make(map[entry.QueueID]bool), make(map[string]bool)}, err
}

func (t *replayedTopology) apply(e log.Entry) error {
	if e.Kind != 0 { // A change of members is not for the state.
		e.Payload = nil
	}
	var fx topology.Effects
	t.SetTerm(e.Term)
	err := t.Apply(e.Index, e.Payload, &fx)
	for _, q := range fx.QueuesDeleted {
		t.deletedQueues[q.ID] = true
	}
	for _, name := range fx.VhostsDeleted {
		t.deletedVhosts[name] = true
	}
	return err
}

// lacks reports whether a queue is neither registered, nor known to be deleted.
func (t *replayedTopology) lacks(id entry.QueueID) bool {
	return t.QueueByID(id) == nil && !t.deletedQueues[id]
}

// vhostForStrays returns the vhost for a queue whose own is unknown. A guess among several could show one tenant's
// messages to another.
func (t *replayedTopology) vhostForStrays() string {
	if all := t.Vhosts(); len(all) == 1 {
		return all[0].Name
	}
	return recovered
}

// readTopologyEntries is readAround for all entries above the topology's checkpoint, up to its commit index at least.
func readTopologyEntries(l *log.Log, good func(log.Entry) error, lost func(index uint64) error) error {
	_, last, _ := l.Bounds(entry.Topology)
	hard, _ := l.HardState(entry.Topology)
	return readAround(l, entry.Topology, l.Floor(entry.Topology).Index+1, max(last.Index, hard.Commit), good, lost)
}

// readTopology replays the topology. It fails if an entry is known to be lost.
func readTopology(l *log.Log) (*topology.State, error) {
	known, err := restoreTopology(l)
	if err != nil {
		return nil, err
	}
	refuse := func(index uint64) error {
		return &log.DamagedError{File: l.DamagedDirectory(), Reason: fmt.Sprintf("entry %d of the definitions is lost", index)}
	}
	return known.State, readTopologyEntries(l, known.apply, refuse)
}

// AcceptHoles is like DefinitionsSalvage.Accept, for a topology without LostDefinitions. It writes no checkpoint.
func AcceptHoles(l *log.Log, notes *Notes) error {
	if err := (&DefinitionsSalvage{Log: l, Notes: notes}).writeNotes(nil); err != nil {
		return err
	}
	_, err := extend(l, entry.Topology, 0)
	return err
}
