package link

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Attempt is one try to run a link. Its methods are safe from any goroutine.
type Attempt struct {
	ID     linkstate.LinkID
	Owner  string
	Config *Config
	// fence also guards the writes of Config.Metadata. It is zero for an attempt without an assignment.
	fence topology.Fence
	// Kept holds what Spec.Run leaves for the next attempt. It is empty after a restart of the link.
	Kept *any
	// Fitting, if not nil, holds a limit on the prefetch, or 0. Like kept, it outlasts the attempt.
	Fitting *int
	// RemoteName is set only by Remote.Dial, which connects without a link. It names the connection.
	RemoteName string

	OnRunning func()      // may be nil
	OnDown    func(error) // records a failure that the attempt outlasts; may be nil
	whole     *Attempt    // the attempt that this one is a part of, or nil
	passed    atomic.Uint64
	mu        struct {
		sync.Mutex
		status apitypes.Link
	}
}

// NewAttempt returns an attempt that writes only while the fence holds. It continues from the given status.
func NewAttempt(spec *Spec, config *Config, fence topology.Fence, status apitypes.Link) *Attempt {
	a := &Attempt{ID: spec.ID, Owner: spec.Owner, Config: config.fenced(fence), fence: fence}
	a.mu.status = status
	a.passed.Store(status.Passed)
	return a
}

// CheckOwner returns an error if a backend no longer knows the link's owner. The topology stops the links
// of its own deleted users.
func (a *Attempt) CheckOwner(ctx context.Context) error {
	if !users.IsOutsideOwner(a.Owner) {
		return nil
	}
	owner, err := a.Config.Owner(a.Owner)
	if err != nil {
		return nil // The link's local ends report that.
	}
	return owner.CheckExists(ctx)
}

// Running records that both ends are connected.
func (a *Attempt) Running(exactlyOnce bool) {
	a.Update(func(l *apitypes.Link) {
		if l.State != apitypes.LinkRunning {
			l.State, l.Reason, l.Since = apitypes.LinkRunning, "", time.Now()
		}
		l.ExactlyOnce = exactlyOnce
	})
	if a.OnRunning != nil {
		a.OnRunning()
	}
}

// Failed shows in the status that the link is down, and why.
func (a *Attempt) Failed(reason string) {
	now := time.Now()
	a.Update(func(l *apitypes.Link) {
		if l.State != apitypes.LinkTerminated {
			l.State, l.Since = apitypes.LinkTerminated, now
		}
		l.Reason, l.LastError, l.LastErrorAt = reason, reason, now
	})
}

// Passed adds to the count of messages that have reached the destination.
func (a *Attempt) Passed(messages int) {
	for ; a != nil; a = a.whole {
		a.passed.Add(uint64(messages))
	}
}

// Part returns an attempt for one of several pumps of a link. The part has a status of its own, and
// its messages also count for the link.
func (a *Attempt) Part(vhost, name string) *Attempt {
	part := &Attempt{ID: a.ID, Owner: a.Owner, Config: a.Config, whole: a}
	part.ID.Vhost, part.ID.Name = vhost, name
	return part
}

// Progress returns how many messages have reached the destination, and why the pump waits, if it does.
func (a *Attempt) Progress() (passed uint64, reason string) {
	status := a.Status()
	return status.Passed, status.Reason
}

// Update changes the link's status. The callback must not block.
func (a *Attempt) Update(change func(*apitypes.Link)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.mu.status)
}

// Status returns the link's present status.
func (a *Attempt) Status() (status apitypes.Link) {
	a.Update(func(l *apitypes.Link) { status = *l })
	status.Passed = a.passed.Load()
	return status
}

// Down shows a failure in the link's status and in the log, while the attempt goes on.
func (a *Attempt) Down(err error) {
	if a.OnDown != nil {
		a.OnDown(err)
	}
}

// Waiting shows in the link's status why a running link forwards no messages. An empty reason means
// that the link is forwarding again.
// A new reason also becomes the link's last error, and is logged.
func (a *Attempt) Waiting(reason string) {
	isNew := false
	a.Update(func(l *apitypes.Link) {
		if l.State != apitypes.LinkRunning || l.Reason == reason {
			return
		}
		l.Reason = reason
		if reason != "" {
			isNew = l.LastError != reason
			l.LastError, l.LastErrorAt = reason, time.Now()
		}
	})
	if isNew {
		a.Config.Logger.Warn("a link waits", "vhost", a.ID.Vhost, "kind", a.ID.Kind, "name", a.ID.Name, "reason", reason)
	}
}

// Fit lowers a prefetch count as noteFit has decided.
func (a *Attempt) Fit(prefetch int) int {
	if a.Fitting == nil || *a.Fitting == 0 {
		return prefetch
	}
	return min(prefetch, *a.Fitting)
}

// OwnerIsAdministrator reports whether the owner has that tag now.
func (a *Attempt) OwnerIsAdministrator() (is bool) {
	a.Config.Metadata.View(func(s *topology.State) { is = HasAdministratorTag(s, a.Owner) })
	return is
}

// ConnectionName is what the brokers at both ends show in their lists of connections.
func (a *Attempt) ConnectionName() string {
	if a.RemoteName != "" {
		return a.RemoteName
	}
	if a.ID.Kind == apitypes.LinkShovel {
		return "Shovel " + a.ID.Name
	}
	if a.ID.Kind == apitypes.LinkMigration {
		return MigrationConnection
	}
	return fmt.Sprintf("Federation link (upstream: %s, %s: %s)", a.ID.Upstream, a.ID.Kind, a.ID.Name)
}

// HasAdministratorTag reports whether a link's owner is an administrator.
func HasAdministratorTag(s *topology.State, owner string) bool {
	u := s.Users().Actor(owner)
	return u != nil && u.HasTag(users.Administrator)
}

// AwaitDemand waits until the queue that the attempt's ID names has demand, or, if wanted is false, until it has none.
func (a *Attempt) AwaitDemand(ctx context.Context, wanted bool) error {
	for {
		if demand, err := a.Config.Watcher.AwaitDemand(ctx, a.ID.Vhost, a.ID.Name, !wanted); err != nil || demand == wanted {
			return err
		}
	}
}
