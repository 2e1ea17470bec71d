package httpserver

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// handler answers one request for an API path. args holds the path's variable segments, unescaped
// and in order.
type handler func(w http.ResponseWriter, r *http.Request, args []string)

// route is a resource of the API: its path, the right that it requires, and a handler for each
// method. In the path, "*" stands for a variable segment.
type route struct {
	path    string
	need    right
	methods map[string]handler
}

// routes returns all API routes. GET handlers also serve HEAD. If withLimits is set, each GET
// handler waits for a slot; the slots limit the number of concurrent requests. Requests from other
// brokers need no slot. Otherwise two brokers whose slots are all taken could wait for each other.
func (s *Server) routes(withLimits bool) []route {
	routes := slices.Concat(s.resources(), s.summaryRoutes(), s.vhostRoutes(), s.clusterRoutes(), s.controlRoutes(), s.healthRoutes(), s.lackingRoutes(), s.limitRoutes(), s.parameterRoutes(), s.linkRoutes(), s.migrationRoutes(), s.topicPermissionRoutes(),
		s.policyRoutes("policies", false, policymaking), s.policyRoutes("operator-policies", true, administrating),
		s.bindingRoutes("bindings/*/e/*/q/*", false), s.bindingRoutes("bindings/*/e/*/e/*", true))
	for i := range routes {
		if read := routes[i].methods[http.MethodGet]; read != nil && withLimits {
			routes[i].methods = maps.Clone(routes[i].methods) // Routes may share the map.
			routes[i].methods[http.MethodGet] = s.limiters.reads.limitAPI(read)
		}
	}
	routes = append(routes, s.messageRoutes(withLimits)...)
	// Backups are streamed, so their responses are not buffered.
	routes = append(routes, s.backupRoutes()...)
	return append(routes, route{"aliveness-test/*", managing, map[string]handler{http.MethodGet: s.limiters.probes.limitAPI(s.alive)}})
}

// messageRoutes returns the routes for individual messages. The queue's leader serves these routes.
// As in Server.routes, requests from other brokers bypass the concurrency slots.
func (s *Server) messageRoutes(withLimits bool) []route {
	limited := func(in *limiter, h handler) handler {
		if withLimits {
			return in.limitAPI(h)
		}
		return h
	}
	limitedBy := func(in *limiter, method string, h handler) map[string]handler {
		return map[string]handler{method: limited(in, h)}
	}
	return []route{
		{"queues/*/*/messages", managing, limitedBy(s.limiters.browses, http.MethodGet, s.browse)},
		{"queues/*/*/messages/retry", managing, limitedBy(s.limiters.moves, http.MethodPost, s.retryMessages)},
		{"queues/*/*/messages/move", managing, limitedBy(s.limiters.moves, http.MethodPost, s.moveMessages)},
		{"queues/*/*/delayed", managing, limitedBy(s.limiters.browses, http.MethodGet, s.browseDelayed)},
		{"queues/*/*/delayed/cancel", managing, limitedBy(s.limiters.moves, http.MethodPost, s.endDelays(true))},
		{"queues/*/*/delayed/release", managing, limitedBy(s.limiters.moves, http.MethodPost, s.endDelays(false))},
		{"moves", managing, limitedBy(s.limiters.reads, http.MethodGet, s.moves)},
		{"moves/*", managing, limitedBy(s.limiters.reads, http.MethodGet, s.moves)},
		{"moves/*/*", managing, map[string]handler{
			http.MethodGet:    limited(s.limiters.reads, s.move),
			http.MethodPut:    limited(s.limiters.moves, s.startMove),
			http.MethodDelete: s.stopMove,
		}},
	}
}

// clusterRoutes returns the routes that show and change the cluster.
func (s *Server) clusterRoutes() []route {
	post := func(h handler) map[string]handler { return map[string]handler{http.MethodPost: h} }
	return []route{
		{"cluster", monitoring, map[string]handler{http.MethodGet: s.cluster}},
		{"cluster/transfer", administrating, post(s.transfer)},
		{"cluster/replace", administrating, post(s.onMember(replaceTime, s.config.Source.Replace))},
		{"cluster/drain", administrating, post(s.onMember(decisionTime, s.config.Source.Drain))},
		{"cluster/undrain", administrating, post(s.onMember(decisionTime, s.config.Source.Undrain))},
		{"cluster/remove", administrating, post(s.onMember(decisionTime, s.config.Source.Remove))},
		{"cluster/settings", administrating, post(s.resize)},
		{"cluster/place", administrating, post(s.place)},
		{"cluster/move", administrating, post(s.relocateQueue)},
		{"cluster/open", administrating, post(s.openCluster)},
	}
}

// resources returns the routes of most resources. Each handler omits the objects that the user may
// not see.
func (s *Server) resources() []route {
	get := func(h handler) map[string]handler { return map[string]handler{http.MethodGet: h} }
	post := func(h handler) map[string]handler { return map[string]handler{http.MethodPost: h} }
	managed := func(get, put, remove handler) map[string]handler {
		return map[string]handler{http.MethodGet: get, http.MethodPut: put, http.MethodDelete: remove}
	}
	exported := map[string]handler{http.MethodGet: s.export, http.MethodPost: s.limiters.imports.limitAPI(s.importDefinitions)}
	return []route{
		{"overview", managing, get(s.overview)},
		{"whoami", managing, get(s.whoami)},
		{"whoami/permissions", managing, get(s.ownPermissions)},
		{"version", managing, get(s.version)},
		{"pages", managing, get(s.pages)},
		{"arguments", managing, get(s.knownArguments)},
		{"cluster-name", managing, map[string]handler{http.MethodGet: s.clusterName, http.MethodPut: s.only(administrating, s.putClusterName)}},
		{"auth/hash_password/*", managing, get(s.hashPassword)},
		{"reset", administrating, map[string]handler{http.MethodDelete: s.resetStatistics}},
		{"reset/*", administrating, map[string]handler{http.MethodDelete: s.resetStatistics}},
		{"feature-flags/*/enable", administrating, map[string]handler{http.MethodPut: s.nothingToDo}},
		{"definitions", administrating, exported},
		{"definitions/*", administrating, exported},
		{"all-configuration", administrating, exported}, // An older name.
		{"rebalance/queues", administrating, post(s.nothingToDo)},
		{"nodes", monitoring, get(s.nodes)},
		{"nodes/*", monitoring, get(s.node)},
		{"nodes/*/memory", monitoring, get(s.nodeMemory)},
		{"nodes/*/memory/relative", monitoring, get(s.nodeMemoryShares)},
		{"users", administrating, get(s.users)},
		{"users/without-permissions", administrating, get(s.usersWithoutPermissions)},
		{"users/bulk-delete", administrating, post(s.deleteUsers)},
		{"users/*", administrating, managed(s.user, s.putUser, s.deleteUser)},
		{"users/*/permissions", administrating, get(s.userPermissions)},
		{"permissions", administrating, get(s.permissions)},
		{"permissions/*/*", administrating, managed(s.permission, s.putPermission, s.deletePermission)},
		{"connections", managing, get(s.connections)},
		{"connections/*", managing, map[string]handler{
			http.MethodGet:    s.connection,
			http.MethodDelete: s.closeConnection,
		}},
		{"connections/*/channels", managing, get(s.connectionChannels)},
		{"connections/username/*", managing, map[string]handler{
			http.MethodGet:    s.userConnections,
			http.MethodDelete: s.closeUserConnections,
		}},
		{"channels", managing, get(s.channels)},
		{"channels/*", managing, get(s.channel)},
		{"consumers", managing, get(s.consumers)},
		{"consumers/*", managing, get(s.consumersOf)},
		{"queues", managing, get(s.queues)},
		{"queues/detailed", managing, get(s.queues)}, // The plain list already has all details.
		{"queues/*", managing, get(s.queuesOf)},
		{"queues/*/*", managing, managed(s.queue, s.putQueue, s.deleteQueue)},
		{"queues/*/*/actions", administrating, post(s.queueAction)},
		{"queues/quorum/*/*/status", managing, get(s.queueMembers)},
		{"queues/*/*/contents", managing, map[string]handler{http.MethodDelete: s.purgeQueue}},
		{"queues/*/*/get", managing, post(s.limiters.gets.limitAPI(s.get))},
		{"queues/*/*/bindings", managing, get(s.queueBindings)},
		{"exchanges", managing, get(s.exchanges)},
		{"exchanges/*", managing, get(s.exchangesOf)},
		{"exchanges/*/*", managing, managed(s.exchange, s.putExchange, s.deleteExchange)},
		{"exchanges/*/*/publish", managing, post(s.limiters.publishes.limitAPI(s.publish))},
		{"exchanges/*/*/route", managing, post(s.route)},
		{"exchanges/*/*/bindings/source", managing, get(s.exchangeBindings)},
		{"exchanges/*/*/bindings/destination", managing, get(s.exchangeBindings)},
		{"bindings", managing, get(s.bindings)},
		{"bindings/*", managing, get(s.bindingsOf)},
	}
}

// summaryRoutes returns the routes that sum up the cluster for the page's first view.
func (s *Server) summaryRoutes() []route {
	get := func(h handler) map[string]handler { return map[string]handler{http.MethodGet: h} }
	return []route{
		{"history", managing, get(s.history)},
		{"history/*", managing, get(s.history)},
		{"attention", managing, get(s.attention)},
		{"attention/*", managing, get(s.attention)},
	}
}

func (s *Server) vhostRoutes() []route {
	get := func(h handler) map[string]handler { return map[string]handler{http.MethodGet: h} }
	return []route{
		{"vhosts", managing, get(s.vhosts)},
		{"vhosts/*", administrating, map[string]handler{http.MethodGet: s.vhost, http.MethodPut: s.putVhost, http.MethodDelete: s.deleteVhost}},
		{"vhosts/*/permissions", administrating, get(s.vhostPermissions)},
		{"vhosts/*/deletion/protection", administrating, map[string]handler{http.MethodPost: s.protectVhost, http.MethodDelete: s.unprotectVhost}},
		{"vhosts/*/start/*", administrating, map[string]handler{http.MethodPost: s.nothingToDo}},
		{"vhosts/*/connections", managing, get(s.vhostConnections)},
		{"vhosts/*/channels", managing, get(s.vhostChannels)},
	}
}

// Server.only wraps the handler h, so that h requires a further right in addition to the route's right.
func (s *Server) only(need right, h handler) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		if !viewerOf(r).has(need) {
			refuse(w, refusals[need])
			return
		}
		h(w, r, args)
	}
}

// apiPrefix is the prefix of all API paths.
const apiPrefix = "/api/"

func isAPI(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, apiPrefix) }

// router finds the route of a request. http.ServeMux is unsuitable: it redirects a path that
// contains "..", which is a valid object name, and its 404 response is plain text.
type router struct {
	routes   []route
	segments [][]string // each route's path, split at slashes
}

func newRouter(routes []route) *router {
	t := &router{routes: routes}
	for _, r := range routes {
		t.segments = append(t.segments, strings.Split(r.path, "/"))
	}
	return t
}

// ServeHTTP implements http.Handler.
func (t *router) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if found, args := t.find(r); found != nil {
		found.serve(w, r, args)
	} else {
		notFound(w)
	}
}

// find returns a request's route and the variable segments of its path, or nil if no route matches.
func (t *router) find(r *http.Request) (*route, []string) {
	path := strings.TrimPrefix(r.URL.EscapedPath(), apiPrefix)
	// A trailing slash is ignored: "/api/connections/" returns the list, as in RabbitMQ.
	segments := strings.Split(strings.TrimSuffix(path, "/"), "/")
	for i, pattern := range t.segments {
		if args, ok := match(pattern, segments); ok {
			return &t.routes[i], args
		}
	}
	return nil, nil
}

func (t route) serve(w http.ResponseWriter, r *http.Request, args []string) {
	if !viewerOf(r).has(t.need) {
		refuse(w, refusals[t.need])
		return
	}
	h := t.methods[r.Method]
	if r.Method == http.MethodHead {
		h = t.methods[http.MethodGet]
	}
	if h == nil {
		w.Header().Set("Allow", allowed(t.methods))
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	h(w, r, args)
}

// options responds to OPTIONS with the path's allowed methods. The response reveals no object, so
// it needs no login, as in RabbitMQ.
func (t *router) options(w http.ResponseWriter, r *http.Request) {
	found, _ := t.find(r)
	if found == nil {
		notFound(w)
		return
	}
	w.Header().Set("Allow", allowed(found.methods))
	w.WriteHeader(http.StatusOK)
}

// match compares a path with a pattern and returns the variable segments. These segments must not
// be empty, so the default exchange is written "amq.default".
func match(pattern, segments []string) (args []string, ok bool) {
	if len(pattern) != len(segments) {
		return nil, false
	}
	for i, p := range pattern {
		if p != "*" {
			if p != segments[i] {
				return nil, false
			}
			continue
		}
		arg, err := url.PathUnescape(segments[i])
		if err != nil || arg == "" {
			return nil, false
		}
		args = append(args, arg)
	}
	return args, true
}

func allowed(methods map[string]handler) string {
	names := []string{http.MethodOptions}
	for m := range methods {
		names = append(names, m)
		if m == http.MethodGet {
			names = append(names, http.MethodHead)
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// marshal encodes a view as JSON.
func marshal(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		// Every view is made of marshalable values: see jsonValue.
		panic("admin: can't encode a view as JSON: " + err.Error())
	}
	return text
}

// writeJSON answers with v.
func writeJSON(w http.ResponseWriter, v any) {
	body := marshal(v)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-cache")
	_, _ = w.Write(body) // An error means that the client is gone.
}

// writeError answers with RabbitMQ's error object.
func writeError(w http.ResponseWriter, status int, kind, reason string) {
	body, _ := json.Marshal(map[string]string{"error": kind, "reason": reason})
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

func notFound(w http.ResponseWriter) {
	writeError(w, http.StatusNotFound, "Object Not Found", "Not Found")
}

func badRequest(w http.ResponseWriter, reason string) {
	writeError(w, http.StatusBadRequest, "bad_request", reason)
}
