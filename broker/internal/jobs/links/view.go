package links

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// noOwner is the problem of a link without an owner.
const noOwner = "the link has no owner: its user was deleted, or it comes from an older release, a backup, a recovery or a migration. " +
	"An administrator can restart the link, and then owns it"

// planned is a Spec together with the details that the engine adds to it.
type planned struct {
	link.Spec
	// revision is the revision of the parameter that defines a shovel or a move; see
	// parameters.State.Revision.
	revision uint64
}

// status returns the link's status before its first attempt.
func (s *planned) status(broker string) apitypes.Link {
	l := s.Describe
	l.Vhost, l.Kind, l.Name, l.Upstream = s.ID.Vhost, s.ID.Kind, s.ID.Name, s.ID.Upstream
	l.Node, l.Owner, l.State = broker, users.OwnerLabel(s.Owner), apitypes.LinkStarting
	if s.Problem != "" {
		l.Node, l.State, l.Reason = "", apitypes.LinkStopped, s.Problem
	}
	return l
}

// view holds everything about links from one state of the topology. It is immutable.
type view struct {
	links     []*planned // sorted by id
	byID      map[linkstate.LinkID]*planned
	wanted    []wanted // the links without a problem
	assigned  map[linkstate.LinkID]linkstate.Assignment
	withdrawn []string
	members   *memberlist.Members
	// staticUpdates holds the result of Configured.updates.
	staticUpdates []byte
}

// outdates reports whether a link of an earlier view was removed or changed.
func (v *view) outdates(p *planned) bool {
	now := v.byID[p.ID]
	return now == nil || now.Settings != p.Settings
}

// viewCache builds views. It plans again only after a definition has changed.
type viewCache struct {
	metadata link.Metadata
	plan     func(*topology.State) []link.Spec
	static   shovels.Configured
	spent    atomic.Int64 // nanoseconds of planning since the engine's last pause
	mu       struct {
		sync.Mutex
		last                     view
		definitions, assignments uint64 // the versions of the last view
	}
}

// current returns the view of the local topology.
func (c *viewCache) current() *view {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.mu.last
	c.metadata.View(func(s *topology.State) {
		first := v.byID == nil
		if first || s.LinksVersion() != c.mu.definitions {
			began := time.Now()
			v.setLinks(s, c.plan(s))
			v.staticUpdates = c.static.Updates(s)
			c.spent.Add(int64(time.Since(began)))
		}
		if first || s.Links().Version() != c.mu.assignments {
			v.assigned, v.withdrawn = s.Links().Assignments(), s.Links().Withdrawn()
		}
		v.members, c.mu.definitions, c.mu.assignments = s.Members(), s.LinksVersion(), s.Links().Version()
	})
	c.mu.last = v
	return &v
}

func (v *view) setLinks(s *topology.State, specs []link.Spec) {
	v.links, v.wanted, v.byID = nil, nil, make(map[linkstate.LinkID]*planned, len(specs))
	base.SortStable(specs, func(a, b link.Spec) int { return a.ID.Compare(b.ID) })
	for _, spec := range slices.CompactFunc(specs, func(a, b link.Spec) bool { return a.ID == b.ID }) {
		p := &planned{Spec: spec}
		if !p.IsFederation() {
			p.revision = s.Parameters().Revision(p.Parameter())
		}
		switch {
		case p.Problem != "":
		case p.Owner == "":
			p.Problem = noOwner
		default:
			v.wanted = append(v.wanted, wanted{p.ID, p.Finite || p.ID.Kind == linkstate.MoveLink})
		}
		v.links, v.byID[p.ID] = append(v.links, p), p
	}
}
