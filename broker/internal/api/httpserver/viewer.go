package httpserver

import (
	"context"
	"net/http"
	"slices"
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
	name     string // "" for the local operator, who authenticates with a token and has no user name
	tags     []string
	topology Topology
}

type viewerKey struct{}

// withViewer returns r with the named user as its viewer.
func (s *Server) withViewer(r *http.Request, name string) *http.Request {
	v := &viewer{name: name, topology: s.topology}
	if u := s.findUser(name); u != nil {
		v.tags = u.Tags
	}
	return r.WithContext(context.WithValue(r.Context(), viewerKey{}, v))
}

// withOperator returns r with the local operator, an administrator, as its viewer.
func (s *Server) withOperator(r *http.Request) *http.Request {
	v := &viewer{tags: []string{"administrator"}, topology: s.topology}
	return r.WithContext(context.WithValue(r.Context(), viewerKey{}, v))
}

// viewerOf returns the request's viewer. REQUIRES: r has passed through Server.authenticated.
func viewerOf(r *http.Request) *viewer { return r.Context().Value(viewerKey{}).(*viewer) }

func (v *viewer) has(need right) bool {
	return slices.ContainsFunc(tagsOf[need], func(tag string) bool { return slices.Contains(v.tags, tag) })
}

// mayAccess reports whether the viewer may see the contents of a vhost.
func (v *viewer) mayAccess(vhost string) bool {
	return v.has(administrating) || mayEnter(v.topology, v.name, vhost)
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

// owns reports whether the viewer may see the given user's connections.
func (v *viewer) owns(user string) bool { return v.has(monitoring) || v.name == user }

// refuse responds that access is denied. Like RabbitMQ it uses 401, not 403.
func refuse(w http.ResponseWriter, reason string) {
	writeError(w, http.StatusUnauthorized, "not_authorised", reason)
}
