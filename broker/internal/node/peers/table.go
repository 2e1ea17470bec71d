package peers

import (
	"log/slog"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
)

// peerState says whether another broker takes part in the cluster. That depends on its incarnation, the id of its data
// directory, which it announces when it connects. A peer starts as peerAway. The usual changes are:
//
//	peerAway    -> peerTrusted   Up: it connects with the expected incarnation, or for the first time
//	peerAway    -> peerWiped     Up: it connects with another incarnation
//	peerWiped   -> peerTrusted   Admit: it has become a member with its new incarnation
//	peerTrusted -> peerWiped     ShutOutAbandoned: a recovery has given up its data
//	any state   -> peerAway      Down: it can't be reached
type peerState byte

const (
	// peerAway means that the peer is unreachable.
	peerAway peerState = iota
	// peerTrusted means that the peer is reachable and takes part in the cluster.
	peerTrusted
	// peerWiped means that the peer is reachable, but has lost its data, including the votes and acks that it gave.
	// Such a broker restarts with a new raft id, and is then called a replacement. It takes part again once it has
	// become a member under that id.
	peerWiped
)

// peer is the local view of another broker.
type peer struct {
	state peerState
	// incarnation is the incarnation that the peer announced; 0 while it is away.
	incarnation uint64
	// joined is true if the peer only seems to be wiped. It is a new member with the name of a removed broker, but
	// the local member list is outdated, and still expects that broker's data directory. HearsJoined detects this
	// case from the peer's raft id.
	joined bool
	// isAbandoned is true if the peer counts as wiped because a recovery has given up its data: see abandoned.go.
	isAbandoned bool
	// isForeign is true if the peer counts as wiped because it belongs to another cluster.
	isForeign bool
	// hasOtherFounders is true if the peer is away because its cluster has other founders.
	hasOtherFounders bool
	// These two fields matter only while this broker has an empty log, and waits for the others to accept it: see
	// acceptance.go. accepts is true if the peer has accepted this broker's data directory on its current connection.
	// hasData says whether that acceptance shows that the cluster exists already: see AcceptedBy.
	accepts, hasData bool
	// since is when the peer last came up or went down; zero if it never connected.
	since time.Time
	// notified is the time at which peermsg.Wiped was last sent to the peer.
	notified time.Time
	// level is the highest format level that the peer can read, as announced on its current connection.
	level uint64
	// groups is the number of queue groups that the peer last announced.
	groups int
	// replacement is the new raft id with which an operator has allowed this wiped peer to return. That approval is
	// valid until replacementUntil.
	replacement      uint64
	replacementUntil time.Time
}

// Table owns the state of each other broker: whether it is reachable, and whether it is trusted.
// It is safe for concurrent use.
type Table struct {
	// IsStalled reports whether a reachable broker can't keep up at all: see package health. Set it before the first use.
	IsStalled func(name string) bool

	layout  *placement.Layout
	logger  *slog.Logger
	began   time.Time   // when the table was opened
	changed base.Signal // see NextChange

	// The saving mutex is held while the incarnations are written to their file. The saved map holds
	// the content of that file.
	saving longlock.Mutex
	data   datadir.Directory
	saved  map[string]uint64

	mu struct {
		sync.Mutex
		byName map[string]*peer
		// incarnations holds each broker's trusted incarnation. A broker that connects with a different
		// incarnation has lost its data.
		incarnations map[string]uint64
	}
}

// OpenTable reads the stored incarnations. The table has no brokers until Add is called.
func OpenTable(layout *placement.Layout, data datadir.Directory, logger *slog.Logger) (*Table, error) {
	t := &Table{layout: layout, data: data, logger: logger, began: time.Now()}
	t.IsStalled = func(string) bool { return false }
	t.mu.byName = make(map[string]*peer)
	var err error
	t.mu.incarnations, err = datadir.ReadIncarnations(data)
	return t, err
}

// Add registers a broker if it is unknown.
func (t *Table) Add(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.byName[name] == nil {
		t.mu.byName[name] = &peer{}
	}
}

// Up marks a broker as reachable, and reports whether it is trusted. The second result is the incarnation that was
// expected, or 0.
//
//	expected   announced         new state
//	none       an ordinary one   peerTrusted; this is the first contact, and Up persists the incarnation
//	none       a replacement's   peerWiped, until Admit finds the broker among the members
//	X          X                 peerTrusted
//	X          any other         peerWiped
//
// A replacement announces its new raft id as its incarnation. That id's top bits show the loss of its data, even to a
// broker that has never met it.
func (t *Table) Up(name string, incarnation uint64) (trusted bool, expected uint64) {
	expected, isFirstContact := t.meet(name, incarnation)
	if isFirstContact {
		t.Save() // It fsyncs, so it runs without the lock.
	}
	trusted = isFirstContact || incarnation == expected
	t.mu.Lock()
	defer t.mu.Unlock()
	peer := t.mu.byName[name]
	peer.isAbandoned = t.isAbandoned(name, incarnation, trusted)
	trusted = trusted && !peer.isAbandoned
	peer.state = peerWiped
	if trusted {
		peer.state = peerTrusted
	}
	peer.incarnation, peer.since = incarnation, time.Now()
	peer.joined, peer.hasOtherFounders = false, false
	return trusted, expected
}

// meet returns the incarnation that this broker expects of another, or 0. At a first contact, it records the announced
// one for the future.
func (t *Table) meet(name string, announced uint64) (expected uint64, isFirstContact bool) {
	// The member list has the incarnation of a broker that has joined and was never replaced. It overrides the stored
	// one, which may belong to a removed broker of the same name.
	listed := t.layout.JoinedIncarnation(name)
	t.mu.Lock()
	defer t.mu.Unlock()
	if listed != 0 {
		t.mu.incarnations[name] = listed
	}
	expected = t.mu.incarnations[name]
	isFirstContact = expected == 0 && !placement.IsReplacement(announced)
	if isFirstContact {
		t.mu.incarnations[name] = announced
	}
	return expected, isFirstContact
}

// Down notes that a broker can't be reached.
func (t *Table) Down(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	peer := t.mu.byName[name]
	peer.state, peer.incarnation, peer.since, peer.level = peerAway, 0, time.Now(), 0
	peer.isForeign, peer.isAbandoned, peer.accepts = false, false, false
}

// get returns a copy of a peer's state, or the zero peer for an unknown name.
func (t *Table) get(name string) peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if peer := t.mu.byName[name]; peer != nil {
		return *peer
	}
	return peer{}
}

// Trusted reports whether another broker is reachable and takes part in the cluster.
func (t *Table) Trusted(name string) bool { return t.get(name).state == peerTrusted }

// IsWiped reports whether a broker has lost its data and does not take part.
func (t *Table) IsWiped(name string) bool { return t.get(name).state == peerWiped }

// names returns the members for which match returns true, ordered by broker number. The argument
// self tells match whether the member is this broker.
func (t *Table) names(match func(peer *peer, self bool) bool) (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range t.layout.Names() {
		if match(t.mu.byName[name], name == t.layout.Self()) {
			names = append(names, name)
		}
	}
	return names
}

// Incarnation returns the incarnation that another broker announced, or 0 if it is unreachable.
func (t *Table) Incarnation(name string) uint64 { return t.get(name).incarnation }

// NextChange returns a channel that is closed when this broker's view of the cluster may have changed. That view has
// the reachable brokers, their alarms and releases, the members, each group's voters, and the leaders that accept the gateways.
func (t *Table) NextChange() <-chan struct{} { return t.changed.Next() }

// NoteChange wakes the goroutines that wait for NextChange.
func (t *Table) NoteChange() { t.changed.Notify() }
