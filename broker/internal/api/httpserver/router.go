package httpserver

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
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

func onGet(h handler) map[string]handler    { return map[string]handler{http.MethodGet: h} }
func onPost(h handler) map[string]handler   { return map[string]handler{http.MethodPost: h} }
func onDelete(h handler) map[string]handler { return map[string]handler{http.MethodDelete: h} }

// managed returns the methods of an object that can be read, put and deleted.
func managed(get, put, remove handler) map[string]handler {
	return map[string]handler{http.MethodGet: get, http.MethodPut: put, http.MethodDelete: remove}
}

// routes returns all API routes. GET handlers also serve HEAD. If withLimits is set, each GET
// handler waits for a slot; the slots limit the number of concurrent requests. Requests from other
// brokers need no slot. Otherwise two brokers whose slots are all taken could wait for each other.
func (s *Server) routes(withLimits bool) []route {
	routes := slices.Concat(s.resources(), s.summaryRoutes(), s.vhostRoutes(), s.clusterRoutes(), s.controlRoutes(), s.healthRoutes(),
		s.lackingRoutes(), s.limitRoutes(), s.parameterRoutes(), s.linkRoutes(), s.migrationRoutes(), s.permissionRoutes(), s.mqttRoutes(),
		s.policyRoutes("policies", false, policymaking), s.policyRoutes("operator-policies", true, administrating),
		s.bindingRoutes("bindings/*/e/*/q/*", false), s.bindingRoutes("bindings/*/e/*/e/*", true), s.streamClientRoutes(), s.offsetRoutes())
	for i := range routes {
		if read := routes[i].methods[http.MethodGet]; read != nil {
			read = unlessUnchecked(read)
			if withLimits {
				read = s.limiters.reads.limitAPI(read)
			}
			routes[i].methods = maps.Clone(routes[i].methods) // Routes may share the map.
			routes[i].methods[http.MethodGet] = read
		}
	}
	routes = append(routes, s.messageRoutes(withLimits)...)
	routes = append(routes, s.mqttSearchRoutes()...)
	// Backups are streamed, so their responses are not buffered.
	routes = append(routes, s.backupRoutes()...)
	routes = append(routes, s.traceRoutes()...)
	routes = append(routes, route{"login-test", administrating, onPost(s.testLogin)})
	return append(routes, route{"aliveness-test/*", managing, onGet(s.limiters.probes.limitAPI(s.alive))})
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
		{"queues/*/*/messages/retry", managing, limitedBy(s.limiters.moves, http.MethodPost, s.moveMessages(false))},
		{"queues/*/*/messages/move", managing, limitedBy(s.limiters.moves, http.MethodPost, s.moveMessages(true))},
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
	return []route{
		{"cluster", monitoring, onGet(s.cluster)},
		{"cluster/transfer", administrating, onPost(s.transfer)},
		{"cluster/replace", administrating, onPost(s.onMember(replaceTime, s.config.Source.Replace))},
		{"cluster/drain", administrating, onPost(s.onMember(decisionTime, s.config.Source.Drain))},
		{"cluster/undrain", administrating, onPost(s.onMember(decisionTime, s.config.Source.Undrain))},
		{"cluster/remove", administrating, onPost(s.onMember(decisionTime, s.config.Source.Remove))},
		{"cluster/settings", administrating, onPost(s.resize)},
		{"cluster/place", administrating, onPost(s.place)},
		{"cluster/move", administrating, onPost(s.relocateQueue)},
		{"cluster/spread", administrating, onPost(s.spreadQueues)},
		{"cluster/open", administrating, onPost(s.openCluster)},
	}
}

// resources returns the routes of most resources. Each handler omits the objects that the user may
// not see.
func (s *Server) resources() []route {
	exported := map[string]handler{http.MethodGet: s.export, http.MethodPost: s.limiters.imports.limitAPI(s.importDefinitions)}
	return []route{
		{"overview", managing, onGet(s.overview)},
		{"whoami", managing, onGet(s.whoami)},
		{"whoami/permissions", managing, onGet(s.ownPermissions)},
		{"version", managing, onGet(s.version)},
		{"pages", managing, onGet(s.pages)},
		{"arguments", managing, onGet(s.knownArguments)},
		{"cluster-name", managing, map[string]handler{http.MethodGet: s.clusterName, http.MethodPut: s.only(administrating, s.putClusterName)}},
		{"auth/hash_password/*", managing, onGet(s.hashPassword)},
		{"reset", administrating, onDelete(s.resetStatistics)},
		{"reset/*", administrating, onDelete(s.resetStatistics)},
		{"feature-flags", managing, onGet(featureFlags)},
		{"feature-flags/*/enable", administrating, map[string]handler{http.MethodPut: enableFeatureFlag}},
		{"auth/attempts/*", monitoring, onGet(s.loginAttempts)},
		{"definitions", administrating, exported},
		{"definitions/*", administrating, exported},
		{"all-configuration", administrating, exported}, // An older name.
		{"rebalance/queues", administrating, onPost(s.nothingToDo)},
		{"nodes", monitoring, onGet(s.nodes)},
		{"nodes/*", monitoring, onGet(s.node)},
		{"nodes/*/memory", monitoring, onGet(s.nodeMemory)},
		{"nodes/*/memory/relative", monitoring, onGet(s.nodeMemoryShares)},
		{"users", administrating, onGet(s.users)},
		{"users/without-permissions", administrating, onGet(s.usersWithoutPermissions)},
		{"users/bulk-delete", administrating, onPost(s.deleteUsers)},
		{"users/*", administrating, managed(s.user, s.putUser, s.deleteUser)},
		{"connections", managing, onGet(s.connections)},
		{"connections/*", managing, map[string]handler{
			http.MethodGet:    s.connection,
			http.MethodDelete: s.closeConnection,
		}},
		{"connections/username/*", managing, map[string]handler{
			http.MethodGet:    s.userConnections,
			http.MethodDelete: s.closeUserConnections,
		}},
		{"connections/*/channels", managing, onGet(s.connectionChannels)}, // It comes second, because a user may be named "channels".
		{"channels", managing, onGet(s.channels)},
		{"channels/*", managing, onGet(s.channel)},
		{"consumers", managing, onGet(s.consumers)},
		{"consumers/*", managing, onGet(s.consumers)},
		{"queues", managing, onGet(s.queues)},
		{"queues/detailed", managing, onGet(s.queues)}, // The plain list already has all details.
		{"queues/*", managing, onGet(s.queues)},
		{"queues/*/*", managing, managed(s.queue, s.putQueue, s.deleteQueue)},
		{"queues/*/*/actions", administrating, onPost(s.queueAction)},
		{"queues/quorum/*/*/status", managing, onGet(s.queueMembers)},
		{"queues/*/*/contents", managing, onDelete(s.purgeQueue)},
		{"queues/*/*/get", managing, onPost(s.limiters.gets.limitAPI(s.get))},
		{"queues/*/*/bindings", managing, onGet(s.queueBindings)},
		{"exchanges", managing, onGet(s.exchanges)},
		{"exchanges/*", managing, onGet(s.exchanges)},
		{"exchanges/*/*", managing, managed(s.exchange, s.putExchange, s.deleteExchange)},
		{"exchanges/*/*/publish", managing, onPost(s.limiters.publishes.limitAPI(s.publish))},
		{"exchanges/*/*/route", managing, onPost(s.route)},
		{"exchanges/*/*/bindings/source", managing, onGet(s.exchangeBindings)},
		{"exchanges/*/*/bindings/destination", managing, onGet(s.exchangeBindings)},
		{"bindings", managing, onGet(s.bindings)},
		{"bindings/*", managing, onGet(s.bindings)},
	}
}

// summaryRoutes returns the routes that sum up the cluster for the page's first view.
func (s *Server) summaryRoutes() []route {
	return []route{
		{"history", managing, onGet(s.history)},
		{"history/*", managing, onGet(s.history)},
		{"events", managing, onGet(s.events)},
		{"attention", managing, onGet(s.attention)},
		{"attention/*", managing, onGet(s.attention)},
	}
}

func (s *Server) vhostRoutes() []route {
	return []route{
		{"vhosts", managing, onGet(s.vhosts)},
		{"vhosts/*", administrating, managed(s.vhost, s.putVhost, s.deleteVhost)},
		{"vhosts/*/deletion/protection", administrating, map[string]handler{
			http.MethodPost:   s.setProtection("vhost protected over http", "true"),
			http.MethodDelete: s.setProtection("vhost protection removed over http", ""),
		}},
		{"vhosts/*/start/*", administrating, onPost(s.nothingToDo)},
		{"vhosts/*/connections", managing, onGet(s.connections)},
		{"vhosts/*/channels", managing, onGet(s.channels)},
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
//
// A router lists its routes at its first request, because they take 100 KiB.
type router struct {
	table func() routeTable
}

type routeTable struct {
	routes   []route
	segments [][]string // each route's path, split at slashes
}

func newRouter(list func() []route) *router {
	return &router{table: sync.OnceValue(func() routeTable {
		table := routeTable{routes: list()}
		for _, r := range table.routes {
			table.segments = append(table.segments, strings.Split(r.path, "/"))
		}
		return table
	})}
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
	// A trailing slash is ignored: "/api/connections/" returns the list, as in RabbitMQ.
	segments := strings.Split(strings.TrimSuffix(pathOf(r), "/"), "/")
	table := t.table()
	for i, pattern := range table.segments {
		if args, ok := match(pattern, segments); ok {
			return &table.routes[i], args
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

// writeError answers with RabbitMQ's error object. The word is RabbitMQ's name for the status.
func writeError(w http.ResponseWriter, status int, word, reason string) {
	writeErrorOfKind(w, status, word, reason, "")
}

// writeErrorOfKind is like writeError, and adds the kind unless it is "".
func writeErrorOfKind(w http.ResponseWriter, status int, word, reason string, kind amqp.Kind) {
	writeRaw(w, status, marshal(apitypes.ErrorAnswer{Error: word, Reason: reason, Kind: kind}))
}

func notFound(w http.ResponseWriter) {
	writeError(w, http.StatusNotFound, "Object Not Found", "Not Found")
}

func badRequest(w http.ResponseWriter, reason string) {
	writeError(w, http.StatusBadRequest, "bad_request", reason)
}

// checkValid reports whether the problem is "". If not, it responds with 400.
func checkValid(w http.ResponseWriter, problem string) bool {
	if problem != "" {
		badRequest(w, problem)
	}
	return problem == ""
}

// checkFound returns its argument, and responds with 404 if that is false.
func checkFound(w http.ResponseWriter, found bool) bool {
	if !found {
		notFound(w)
	}
	return found
}
