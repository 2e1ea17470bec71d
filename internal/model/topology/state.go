package topology

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// State is the topology group's state. It applies the log to its parts, and routes messages through the vhosts.
type State struct {
	// These fields follow the log.
	applied  uint64
	now      int64                      // the leader's time in the entry that is being applied; in no checkpoint
	term     uint64                     // the raft term of that entry; in no checkpoint
	sessions map[entry.SessionID]uint64 // the last applied sequence number of each session

	// These are the parts that the package comment lists. Some keep pointers to others (see empty), so never assign
	// a new value to one of these fields.
	vhosts     vhosts
	registry   Registry
	users      users.State
	limits     LimitTable
	parameters *parameters.State
	links      *linkstate.State
	migration  Migration
	mqtt       MQTT
	describer  describer // turns ops into events
	recorder   recorder  // writes events to the journal

	// These fields describe the whole cluster.
	members     *memberlist.Members
	admissions  map[string]uint64 // the token of each broker's admission, by the broker's name
	formatLevel uint64
	restarts    uint64 // counts the restarts of the whole cluster; see Restarts
	repairEpoch uint64 // rises when a leader undoes a half-finished change of a queue; see RepairFence
	definitions string // the hash of the definitions file that was last applied at a start

	// These fields track changes. They are local to this replica.
	access          uint64          // invalidates cached checks of permissions; see AccessVersion
	linkDefinitions uint64          // rises when a link's definition may have changed; see LinksVersion
	stamp           *stamp          // invalidates all cached routes; see basis.go
	hadPolicies     bool            // set once any policy has existed; putPolicy says why that matters
	changedPolicies map[string]bool // the vhosts whose policies have changed since followPolicies last ran
}

// New returns the state with which every cluster begins. It has the vhost "/" with the predeclared
// exchanges. It also has the user "guest", whose password is "guest". This user is an administrator
// with all permissions in that vhost.
func New() *State {
	s := empty()
	s.addVhost(Vhost{Name: "/", Description: "Default virtual host"})
	s.users.AddGuest("/")
	return s
}

func empty() *State {
	s := &State{
		sessions:   make(map[entry.SessionID]uint64),
		vhosts:     make(vhosts),
		registry:   newRegistry(),
		parameters: parameters.New(),
		links:      linkstate.New(),
		admissions: make(map[string]uint64),
		stamp:      new(stamp),
	}
	s.migration = Migration{registry: &s.registry}
	s.mqtt = MQTT{byVhost: make(map[string]*mqttstate.State), vhosts: s.vhosts}
	s.describer = describer{vhosts: s.vhosts, registry: &s.registry, users: &s.users, limits: &s.limits, parameters: s.parameters}
	s.recorder = recorder{vhosts: s.vhosts}
	return s
}

// Applied returns the index of the last applied entry.
func (s *State) Applied() uint64 { return s.applied }

// Apply applies the payload of the entry at index, and adds the results to fx. Any error wraps
// errMalformed, and means that the payload changed nothing.
// REQUIRES: index > Applied().
func (s *State) Apply(index uint64, payload []byte, fx *Effects) error {
	if index <= s.applied {
		panic(fmt.Sprintf("topology: entry %d applied after %d", index, s.applied))
	}
	now, submissions, err := parseBatch(payload)
	if err != nil {
		return fmt.Errorf("entry %d: %w", index, err)
	}
	s.applied, s.now = index, now
	for i := range submissions {
		s.submit(&submissions[i], fx)
	}
	return nil
}

// submission is a decoded submission of a batch.
type submission struct {
	session  entry.SessionID
	sequence uint64
	ops      []op
	limits   mqttstate.Limits // the limits on MQTT's state that the ops must respect; zero for none
	author   journal.Author   // the author that the journal records for the ops; zero for none
}

func (sub *submission) hasAuthor() bool { return sub.author != journal.Author{} }

func parseBatch(payload []byte) (now int64, list []submission, err error) {
	if len(payload) == 0 {
		return 0, nil, nil
	}
	r := varint.NewReader(payload)
	if v := r.Byte(); v != batchVersion {
		r.Fail(fmt.Sprintf("batch version %d", v))
	}
	now = int64(r.Uint64())
	for r.Len() > 0 {
		sub := submission{session: entry.SessionID(r.Uvarint()), sequence: r.Uvarint()}
		ops := varint.NewReader(r.Bytes())
		for ops.Len() > 0 {
			switch code := opCode(ops.Byte()); code {
			case opMQTTLimits:
				sub.limits = parseMQTTLimits(&ops)
			case opAuthor:
				sub.author = journal.ParseAuthor(&ops)
			default:
				sub.ops = append(sub.ops, parseOp(code, &ops))
			}
		}
		if err := ops.Err(errMalformed); err != nil {
			return 0, nil, err
		}
		list = append(list, sub)
	}
	return now, list, r.Err(errMalformed)
}

func (s *State) submit(sub *submission, fx *Effects) {
	result := Result{Session: sub.session, Sequence: sub.sequence}
	if last, heard := s.sessions[sub.session]; heard && sub.sequence <= last {
		result.Duplicate = true
		fx.Results = append(fx.Results, result)
		return
	}
	s.sessions[sub.session] = sub.sequence
	// Every broker applies every submission, but reports only its own. It names its session in fx.Watched to get
	// events for the event exchange, and in fx.Audited to get journal entries for its audit log.
	fx.isWatching = fx.Watched != 0 && fx.Watched == sub.session
	fx.isAuditing = fx.Audited != 0 && fx.Audited == sub.session
	earlier := len(fx.Events)
	result.Ops = s.carryOutAll(sub, fx)
	s.followPolicies(fx)
	// The events for side effects, such as a queue's new policy, have no author yet.
	for i := earlier; i < len(fx.Events); i++ {
		fx.Events[i].By = sub.author
	}
	fx.Results = append(fx.Results, result)
}

// carryOut applies one op, and then does the work that most ops share: it invalidates cached routes, removes deleted
// queues from the registry, and sets fx.Changed. After a series of ops that may change policies, the caller must call
// followPolicies, which applies the policies to the queues and exchanges.
func (s *State) carryOut(o op, fx *Effects) OpResult {
	switch o.(type) {
	case addToJournal, setAdmission: // These ops change no route, so cached routes must stay valid.
		return o.apply(s, fx)
	case changeMQTT, ifHolder: // changeMQTT changes no route either. ifHolder calls carryOut for the op that it wraps.
		return o.apply(s, fx)
	}
	// fx also holds the effects of earlier ops. This op's effects will begin at these indexes.
	deletedQueuesFrom, deletedExchangesFrom, addedQueuesFrom := len(fx.QueuesDeleted), len(fx.ExchangesDeleted), len(fx.QueuesAdded)
	accessBefore := s.access
	r := o.apply(s, fx)
	// The frequent ops invalidate just the cached routes that they affect. Any other op invalidates all routes.
	if !stampsItsChanges(o) {
		s.stamp.Add(1)
	}
	// Sort the deleted objects, so that all replicas report them in the same order. Without sorting, the order would
	// differ: maps are iterated in random order, and a restore from a checkpoint reorders lists.
	slices.SortFunc(fx.QueuesDeleted[deletedQueuesFrom:], compareOrdinals)
	slices.SortFunc(fx.ExchangesDeleted[deletedExchangesFrom:], compareExchanges)
	for _, q := range fx.QueuesDeleted[deletedQueuesFrom:] {
		s.registry.forget(q)
		fx.noteIfTraceStream(q) // A trace's stream sets fx.TracesChanged.
	}
	// An op counts as a change if it succeeded. A failed op also counts if it has deleted or added
	// objects, or has touched users, permissions or vhosts.
	if r.Code == OK || len(fx.QueuesDeleted) > deletedQueuesFrom ||
		len(fx.ExchangesDeleted) > deletedExchangesFrom || len(fx.QueuesAdded) > addedQueuesFrom || s.access != accessBefore {
		fx.Changed = true
	}
	return r
}
