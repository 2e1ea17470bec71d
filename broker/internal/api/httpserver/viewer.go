package httpserver

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// right is an access level. Each resource requires such a level, and a user's tags grant the levels.
type right int

const (
	// managing allows users to see their own vhosts and connections.
	managing right = iota
	// monitoring also allows users to see brokers and all connections.
	monitoring
	// policymaking allows users to set policies in the vhosts that they may access.
	policymaking
	// administrating allows all changes.
	administrating
)

// refusals holds RabbitMQ's error text for each missing right.
var refusals = [...]string{
	managing: "Not management user", monitoring: "Not monitor user", policymaking: "Not policymaker user", administrating: "Not administrator user",
}

// tagsOf lists the tags that grant each right. Any one of them suffices.
var tagsOf = [...][]string{
	managing:       {"management", "policymaker", "monitoring", "administrator"},
	monitoring:     {"monitoring", "administrator"},
	policymaking:   {"policymaker", "administrator"},
	administrating: {"administrator"},
}

// viewer is the user who makes a request.
type viewer struct {
	id   *login.Identity // nil for the local operator, who authenticates with a token
	name string          // "" for the local operator
	tags []string
	// connects is the user whose connections the viewer owns. It is nobody if an internal user has the
	// viewer's name, but other rights.
	connects string
	mayEnter func(vhost string) bool // may wait for a remote backend
	// unchecked is set once a backend has not answered mayEnter. From then on, mayEnter returns false.
	unchecked error
	address   string
	// isJournaled is set once the history of changes says what the request has done.
	isJournaled atomic.Bool
}

type viewerKey struct{}

// internalUser returns the identity of one of the topology's users.
func (s *local) internalUser(name string) *login.Identity {
	return login.Internal(s.topology.View, name)
}

// withViewer returns r with a user as its viewer. The user nil is the local operator, an administrator.
func (s *local) withViewer(r *http.Request, id *login.Identity) *http.Request {
	v := &viewer{tags: []string{"administrator"}}
	if id != nil {
		v = &viewer{id: id, name: id.Name, tags: id.Tags(), mayEnter: func(vhost string) bool {
			if v.unchecked != nil {
				return false
			}
			err := id.Check(r.Context(), login.Question{Vhost: vhost})
			if errors.Is(err, login.ErrUnavailable) {
				v.unchecked = err
			}
			return err == nil
		}}
		v.connects = id.Name
		if id.HasOwnRights() && s.findUser(id.Name) != nil {
			v.connects = nobody
		}
	}
	v.address = r.RemoteAddr
	return r.WithContext(journal.WithRequester(context.WithValue(r.Context(), viewerKey{}, v), v))
}

// hasOwnRights reports whether the viewer's rights come from outside the topology. The viewer's name must
// then never be looked up there.
func (v *viewer) hasOwnRights() bool { return v.id != nil && v.id.HasOwnRights() }

// topologyName returns the viewer's name among the topology's users, or "".
func (v *viewer) topologyName() string {
	if v.hasOwnRights() {
		return ""
	}
	return v.name
}

// nobody is too long for the name of a user.
var nobody = strings.Repeat("?", 256)

// owner returns the user for whom the viewer's links run. An administrator from another backend acts as
// users.Operator, because a migration needs all rights.
func (v *viewer) owner() string {
	switch {
	case v.topologyName() != "":
		return v.name
	case v.has(administrating):
		return users.Operator
	}
	return v.id.AsOwner()
}

// viewerOf returns the request's viewer. REQUIRES: r has passed through Server.authenticated.
func viewerOf(r *http.Request) *viewer { return r.Context().Value(viewerKey{}).(*viewer) }

func (v *viewer) has(need right) bool {
	return slices.ContainsFunc(tagsOf[need], func(tag string) bool { return slices.Contains(v.tags, tag) })
}

// mayAccess reports whether the viewer may see the contents of a vhost.
func (v *viewer) mayAccess(vhost string) bool {
	return v.has(administrating) || v.mayEnter(vhost)
}

// cachedMayAccess returns a version of mayAccess that caches its results, for use in lists.
func (v *viewer) cachedMayAccess() func(vhost string) bool {
	known := make(map[string]bool)
	return func(vhost string) bool {
		mayAccess, asked := known[vhost]
		if !asked {
			mayAccess = v.mayAccess(vhost)
			known[vhost] = mayAccess
		}
		return mayAccess
	}
}

// unlessUnchecked returns a handler that replaces the buffered response of h by a 503 if a backend has not
// said which vhosts the viewer may see. A list without those vhosts would look complete.
func unlessUnchecked(h handler) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		h(w, r, args)
		if a, isBuffered := w.(*answer); isBuffered && viewerOf(r).unchecked != nil {
			a.status, a.packing = 0, packing{}
			a.body.Reset()
			writeFailure(a, viewerOf(r).unchecked)
		}
	}
}

// owns reports whether the viewer may see the given user's connections.
func (v *viewer) owns(user string) bool { return v.has(monitoring) || v.connects == user }

// refuse responds that access is denied. Like RabbitMQ it uses 401, not 403.
func refuse(w http.ResponseWriter, reason string) {
	writeError(w, http.StatusUnauthorized, "not_authorised", reason)
}
