package topology

import (
	"fmt"
	"iter"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// State is the topology group's state.
type State struct {
	applied  uint64
	now      int64 // the leader's time in the entry that is being applied; no checkpoint has it
	vhosts   map[string]*vhost
	users    map[string]*user
	sessions map[entry.SessionID]uint64 // the last applied sequence number of each session

	// The map queues holds all queues. The map owned holds the exclusive queues, by owner. inGroup
	// holds the number of queues in each group.
	queues  map[entry.QueueID]*Queue
	owned   map[string]map[entry.QueueID]*Queue
	inGroup map[entry.GroupID]int
	// streamsIn is like inGroup, for streams alone.
	streamsIn map[entry.GroupID]int
	// relocating holds the queues that are being relocated.
	relocating map[entry.QueueID]*Queue
	// changedPolicies holds the policies added or removed since followPolicies last ran, by vhost.
	changedPolicies map[string]*policyIndex
	// ordinal is the Queue.ordinal of the most recently declared queue.
	ordinal uint64
	// access is a counter that rises with each change to users, permissions or vhosts.
	access      uint64
	stamp       *stamp // see basis.go
	formatLevel uint64
	restarts    uint64
	repairEpoch uint64 // see RepairFence
	term        uint64 // see SetTerm; in no checkpoint
	hadPolicies bool
	admissions  map[string]uint64                // see admission.go
	parameters  map[parameterKey]storedParameter // the global parameters
	migration   map[parameterKey]storedParameter // see migration.go
	progress    migrationstate.State
	links       links
	members     *Members
	definitions string // see Definitions
	sessionKey  string // see SessionKey
	topicKeys   TopicKeys
	journal     journal.Journal
}

// New returns the state with which every cluster begins. It has the vhost "/" with the predeclared
// exchanges. It also has the user "guest", whose password is "guest". This user is an administrator
// with all permissions in that vhost.
func New() *State {
	s := empty()
	s.addVhost(Vhost{Name: "/", Description: "Default virtual host"})
	s.users[Guest] = &user{
		User:        User{Name: Guest, PasswordHash: HashPassword([]byte(guestSalt), guestPassword), Tags: []string{Administrator}},
		permissions: map[string]*permission{"/": everything(Guest, "/")},
	}
	return s
}

func empty() *State {
	return &State{
		stamp:      new(stamp),
		vhosts:     make(map[string]*vhost),
		users:      make(map[string]*user),
		sessions:   make(map[entry.SessionID]uint64),
		queues:     make(map[entry.QueueID]*Queue),
		owned:      make(map[string]map[entry.QueueID]*Queue),
		streamsIn:  make(map[entry.GroupID]int),
		inGroup:    make(map[entry.GroupID]int),
		parameters: make(map[parameterKey]storedParameter),
		migration:  make(map[parameterKey]storedParameter),
		links:      links{assigned: make(map[LinkID]Assignment), withdrawn: make(map[string]bool)},
		admissions: make(map[string]uint64),
		relocating: make(map[entry.QueueID]*Queue),
	}
}

// Applied returns the index of the last applied entry.
func (s *State) Applied() uint64 { return s.applied }

// Apply applies the payload of the entry at index, and adds the results to fx. Any error wraps
// ErrMalformed, and means that the payload changed nothing.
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
	limits   mqttstate.Limits // see AppendMQTTLimits
	author   journal.Author   // see AppendAuthor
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
		if err := ops.Err(ErrMalformed); err != nil {
			return 0, nil, err
		}
		list = append(list, sub)
	}
	return now, list, r.Err(ErrMalformed)
}

func (s *State) submit(sub *submission, fx *Effects) {
	result := Result{Session: sub.session, Sequence: sub.sequence}
	if last, heard := s.sessions[sub.session]; heard && sub.sequence <= last {
		result.Duplicate = true
		fx.Results = append(fx.Results, result)
		return
	}
	s.sessions[sub.session] = sub.sequence
	fx.isWatching = fx.Watched != 0 && fx.Watched == sub.session
	fx.isAuditing = fx.Audited != 0 && fx.Audited == sub.session
	earlier := len(fx.Events)
	result.Ops = s.carryOutAll(sub, fx)
	s.followPolicies(fx)
	for i := earlier; i < len(fx.Events); i++ {
		fx.Events[i].By = sub.author
	}
	fx.Results = append(fx.Results, result)
}

// carryOut applies one op. It sorts the objects that the op has deleted, so that all replicas report
// them in the same order. Without sorting, the order would differ: maps are iterated in random
// order, and a restore from a checkpoint reorders lists. After a series of ops that may change
// policies, the caller must call followPolicies.
func (s *State) carryOut(o op, fx *Effects) OpResult {
	switch o.(type) {
	case addToJournal, setAdmission: // They must not outdate any route.
		return o.apply(s, fx)
	case changeMQTT, ifHolder: // The first needs no bookkeeping, and the second passes its op to carryOut.
		return o.apply(s, fx)
	}
	queues, exchanges, added := len(fx.QueuesDeleted), len(fx.ExchangesDeleted), len(fx.QueuesAdded)
	access := s.access
	r := o.apply(s, fx)
	if !stampsItsChanges(o) {
		s.stamp.Add(1)
	}
	slices.SortFunc(fx.QueuesDeleted[queues:], compareOrdinals)
	slices.SortFunc(fx.ExchangesDeleted[exchanges:], compareExchanges)
	for _, q := range fx.QueuesDeleted[queues:] {
		s.forget(q)
		fx.noteQueue(q)
	}
	if r.Code == OK || len(fx.QueuesDeleted) > queues ||
		len(fx.ExchangesDeleted) > exchanges || len(fx.QueuesAdded) > added || s.access != access {
		fx.Changed = true
	}
	return r
}

// forget removes a queue from the registry. The queue has already been removed from its vhost.
func (s *State) forget(q *Queue) {
	delete(s.queues, q.ID)
	delete(s.relocating, q.ID)
	s.countInGroup(q, -1)
	delete(s.owned[q.Owner], q.ID)
	if len(s.owned[q.Owner]) == 0 {
		delete(s.owned, q.Owner)
	}
}

// removeAll deletes queues in O(n log n). It deletes the newest queue first, because that queue is
// at the end of the routing indexes' lists (see the type leaf). Removing an older queue would shift
// all later ones.
func (s *State) removeAll(queues iter.Seq[*Queue], fx *Effects) OpResult {
	result := OpResult{Code: Missing}
	for _, q := range slices.Backward(slices.SortedFunc(queues, compareOrdinals)) {
		s.vhosts[q.Vhost].removeQueue(q, fx)
		result.Code = OK
	}
	return result
}
