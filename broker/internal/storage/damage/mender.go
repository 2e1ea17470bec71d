package damage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// patience is how long a reader waits for an entry, and readerPause the time between its attempts.
	patience    = 3 * time.Second
	readerPause = 100 * time.Millisecond
	// backgroundPause is the time between two rounds in the background. attemptTimeout bounds one attempt there, which
	// may have to fetch a large message.
	backgroundPause = 2 * time.Second
	attemptTimeout  = time.Minute
)

var (
	errSetAside         = fmt.Errorf("%w: it was damaged, and is set aside", log.ErrNotFound)
	errNoCopy           = errors.New("no replica has a good copy")
	errLevel            = fmt.Errorf("no broker is asked for it until this one knows that the cluster has format level %d", topology.MendLevel)
	errThin             = errors.New("another replica has only a part of the entry, which needs a checkpoint first")
	errAwaitsReplay     = errors.New("the replica has yet to apply the entry")
	errAwaitsCheckpoint = errors.New("the entry's sound messages need a checkpoint first")
	errAwaitsLeader     = errors.New("the group's leader has yet to set the messages aside")
)

// Config holds a Mender's dependencies. The Mender passes each damage that it can't mend at the cluster's format
// level to ReadFailed.
type Config struct {
	base.Runtime
	Log      *log.Log
	Suspects *Suspects
	Notes    *Notes
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	// Fetch is bodies.Source.FetchEntry.
	Fetch       func(ctx context.Context, g entry.GroupID, at entry.Position) (found bodies.Fetched, silence error)
	FormatLevel func() uint64
	// Checkpoint asks a group for a checkpoint that waits for no mirror.
	Checkpoint func(entry.GroupID)
	// Replica returns the loop and the checkpointer of a group, or nil if this broker has no replica.
	Replica func(entry.GroupID) (*raftgroup.Loop, *raftgroup.Checkpointer)
	// Fail stops the broker.
	Fail func(error)
}

// Mender repairs damaged entries, or sets them aside. It is safe for concurrent use.
type Mender struct {
	Config
	settingAside longlock.Mutex
	hidden       map[entry.GroupID][]uint64 // the damaged entries that Hide has found
}

// Run mends the suspects until ctx ends. It sets no timer while there are none.
func (m *Mender) Run(ctx context.Context) {
	for g, damaged := range base.InKeyOrder(m.hidden) {
		m.Spawn(func() { m.reveal(ctx, g, damaged) })
	}
	warned := make(map[key]bool)
	for ctx.Err() == nil {
		added := m.Suspects.added.Next()
		var retry <-chan time.Time
		for _, k := range m.Suspects.waiting() {
			attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
			err := m.try(attempt, k)
			cancel()
			if isOver(err) {
				continue
			}
			if warned[k] && errors.Is(err, errLevel) { // A starting broker may not have known its level at first.
				m.ReadFailed(err)
			} else if !warned[k] {
				m.Logger.Error("an entry of the log is damaged, and can't be mended yet", "group", k.group, "index", k.index, "err", err)
			}
			warned[k] = true
			retry = time.After(backgroundPause)
		}
		select {
		case <-added:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// isOver reports whether an attempt has mended the entry, or has found it gone.
func isOver(err error) bool { return err == nil || errors.Is(err, log.ErrNotFound) }

// Mend makes a damaged entry readable, for a reader that needs it. The entry may then lack its damaged messages.
//
// Errors: log.ErrNotFound once no queue has the entry's messages; gateway.ErrBodyUnavailable if it takes too long.
func (m *Mender) Mend(ctx context.Context, g entry.GroupID, index uint64) error {
	err := persist(ctx, func(ctx context.Context) error { return m.try(ctx, key{g, index}) })
	if isOver(err) {
		return err
	}
	return fmt.Errorf("%w: %w", gateway.ErrBodyUnavailable, err)
}

// persist repeats an attempt until it is over, or a reader's patience ends.
func persist(ctx context.Context, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := attempt(ctx)
	for !isOver(err) && base.Sleep(ctx, readerPause) == nil {
		err = attempt(ctx)
	}
	return err
}

func (m *Mender) try(ctx context.Context, k key) error {
	if m.Suspects.isLost(k) {
		return errSetAside
	}
	copies, err := m.repair(ctx, k)
	if !isOver(err) && m.awaitsReplay(ctx, k) {
		return fmt.Errorf("%w: %s", errAwaitsReplay, err.Error()) // The cause decides nothing here: see hidden.go.
	}
	if errors.Is(err, errNoCopy) {
		err = m.setAside(ctx, k, copies)
	}
	if isOver(err) {
		m.Suspects.remove(k)
	}
	return err
}

// awaitsReplay reports whether the replica may not have applied an entry yet.
func (m *Mender) awaitsReplay(ctx context.Context, k key) bool {
	if k.index <= m.Log.Floor(k.group).Index {
		return false
	}
	var applied uint64
	err := m.withNode(ctx, k.group, func(node *replicate.Node) { applied = node.Status().Applied.Index })
	return err != nil || applied < k.index
}

// repair takes the steps 1 to 3 of the package comment. It never waits for the group's loop. With errNoCopy, it returns
// what the other replicas have left of the entry.
func (m *Mender) repair(ctx context.Context, k key) (others log.Copies, err error) {
	_, damage := m.Log.ReadEntry(k.group, k.index, nil)
	if !errors.Is(damage, log.ErrDamaged) {
		return nil, damage
	}
	found, silence := bodies.Fetched{}, errLevel
	if m.FormatLevel() >= topology.MendLevel {
		term, _ := m.Log.Term(k.group, k.index) // It is 0 below the floor.
		found, silence = m.Fetch(ctx, k.group, entry.Position{Term: term, Index: k.index})
	}
	if found.Good != nil && entry.IsThin(found.Good.Payload) && k.index > m.Log.Floor(k.group).Index {
		m.Checkpoint(k.group)
		return nil, fmt.Errorf("%w: %w", damage, errThin)
	}
	if found.Good != nil {
		return nil, m.Log.Replace(k.group, *found.Good)
	}
	damage = m.Log.Correct(k.group, k.index)
	if errors.Is(damage, log.ErrDamaged) && len(found.Damaged) > 0 {
		others, damage = m.merge(k, found.Damaged)
	}
	switch {
	case !errors.Is(damage, log.ErrDamaged):
		return nil, damage
	case silence != nil:
		return nil, fmt.Errorf("%w; a replica that doesn't answer may have a good copy: %w", damage, silence)
	}
	return others, fmt.Errorf("%w: %w", damage, errNoCopy)
}

// merge corrects an entry with the sound parts of other replicas. It returns those that are known to be of this entry.
func (m *Mender) merge(k key, found []bodies.DamagedCopy) (others log.Copies, err error) {
	own, err := m.Log.Remains(k.group, k.index)
	if err != nil {
		return nil, err
	}
	for _, other := range found {
		if other.IsCommitted || other.Term == own.Term {
			others = append(others, other.Remains)
		}
	}
	if err := m.Log.Merge(k.group, own, others); err != nil {
		return nil, err
	}
	return others, m.Log.Correct(k.group, k.index)
}

// setAside takes the steps 4 and 5 of the package comment.
func (m *Mender) setAside(ctx context.Context, k key, others log.Copies) error {
	m.settingAside.Lock()
	defer m.settingAside.Unlock()
	kept, err := m.Log.SetAside(k.group, k.index)
	if kept == "" {
		return err
	}
	if k.group != entry.Topology {
		remains, err := m.Log.Remains(k.group, k.index)
		if err != nil {
			return err
		}
		copies := append(log.Copies{remains}, others...)
		sound, err := m.discard(ctx, k, kept, copies)
		if err != nil {
			return err
		}
		if len(sound) > 0 {
			return keepOnly(m.Log, k.group, copies, sound)
		}
	}
	m.Checkpoint(k.group)
	m.Suspects.markLost(k)
	return errSetAside
}

// discard removes an entry's lost messages from all queues, and returns the others. The first copy is this replica's.
func (m *Mender) discard(ctx context.Context, k key, kept string, copies log.Copies) (sound []entry.Ref, err error) {
	g := m.Groups.Get(k.group)
	if g == nil {
		return nil, errAwaitsLeader
	}
	sound, hasLost, err := soundMessages(ctx, g, copies)
	if err != nil {
		return nil, err
	}
	if len(sound) > 0 && k.index > m.Log.Floor(k.group).Index { // A replay could not use what keepOnly writes.
		m.Checkpoint(k.group)
		return nil, errAwaitsCheckpoint
	}
	if !hasLost {
		return sound, nil
	}
	damage := queue.Damage{Index: k.index, Sound: sound}
	holders, err := g.Operator.Holders(ctx, damage)
	if err != nil || len(holders) == 0 {
		return nil, errors.Join(errAwaitsLeader, err)
	}
	if err := m.Notes.write(kept, k.group, lossesOf(holders, kept), rowsOf(holders, copies[0].Find)...); err != nil {
		return nil, err
	}
	if err := g.Operator.Discard(ctx, damage); err != nil {
		return nil, err
	}
	sound, hasLost, err = soundMessages(ctx, g, copies)
	if hasLost {
		return nil, errAwaitsLeader // A queue that is moving has some of the messages too.
	}
	return sound, err
}

// soundMessages returns the messages that a replica needs and the copies of an entry have, and whether it needs others.
func soundMessages(ctx context.Context, g *queuegroup.Group, copies log.Copies) (sound []entry.Ref, hasLost bool, err error) {
	all, isApplied, err := g.Operator.MessagesIn(ctx, copies[0].Index)
	if !isApplied {
		return nil, false, errors.Join(errAwaitsReplay, err)
	}
	sound = slices.DeleteFunc(all, copies.Lacks)
	return sound, len(sound) < len(all), err
}

// keepOnly replaces a damaged entry by a thin one with the given messages. The first copy is this replica's.
func keepOnly(l *log.Log, g entry.GroupID, copies log.Copies, sound []entry.Ref) (err error) {
	e := copies[0].Entry
	if e.Payload, err = entry.ThinFrom(copies.Read, queue.ShortHead(copies[0].Head()), sound); err != nil {
		return err
	}
	return l.Replace(g, e)
}

// RaftLog is raft's view of the log. It repairs a damaged entry that a replay or a lagging mirror needs.
type RaftLog struct {
	replicate.EarlyLog
	Mender *Mender
}

// Read implements replicate.Log. Only damage to the first entry fails a read, so that entry is the one to repair.
func (l RaftLog) Read(g entry.GroupID, lo, hi, maxBytes uint64) ([]entry.Entry, error) {
	entries, err := l.EarlyLog.Read(g, lo, hi, maxBytes)
	if !errors.Is(err, log.ErrDamaged) {
		return entries, err
	}
	if !isOver(persist(l.Mender.Context, func(ctx context.Context) error { return l.Mender.repairOnce(ctx, key{g, lo}) })) {
		return nil, err
	}
	return l.EarlyLog.Read(g, lo, hi, maxBytes)
}
