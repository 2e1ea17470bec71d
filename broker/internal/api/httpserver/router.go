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
	routes := slices.Concat(s.resources(), s.summaryRoutes(), s.vhostRoutes(), s.clusterAPI.clusterRoutes(), s.controlAPI.controlRoutes(), s.healthAPI.healthRoutes(),
		lackingRoutes(), s.limitsAPI.limitRoutes(), s.parameterAPI.parameterRoutes(), s.linkAPI.linkRoutes(), s.migrationAPI.migrationRoutes(), s.permissionAPI.permissionRoutes(), s.mqttAPI.mqttRoutes(),
		s.policyAPI.policyRoutes("policies", false, policymaking), s.policyAPI.policyRoutes("operator-policies", true, administrating), s.overrideAPI.overrideRoutes(),
		s.declareAPI.bindingRoutes("bindings/*/e/*/q/*", false), s.declareAPI.bindingRoutes("bindings/*/e/*/e/*", true), s.streamClientAPI.streamClientRoutes(), s.streamAPI.offsetRoutes())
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
	routes = append(routes, s.backlogAPI.messageRoutes(withLimits)...)
	routes = append(routes, s.dryRunAPI.dryRunRoutes(withLimits)...)
	routes = append(routes, s.mqttAPI.mqttSearchRoutes()...)
	// Backups are streamed, so their responses are not buffered.
	routes = append(routes, s.backupAPI.backupRoutes()...)
	routes = append(routes, s.traceAPI.traceRoutes()...)
	routes = append(routes, route{"login-test", administrating, onPost(s.testLogin)})
	return append(routes, route{"aliveness-test/*", managing, onGet(s.limiters.probes.limitAPI(s.healthAPI.alive))})
}

// resources returns the routes of most resources. Each handler omits the objects that the user may
// not see.
func (s *Server) resources() []route {
	exported := map[string]handler{http.MethodGet: s.definitionAPI.export, http.MethodPost: s.limiters.imports.limitAPI(s.definitionAPI.importDefinitions)}
	return []route{
		{"overview", managing, onGet(s.summaryAPI.overview)},
		{"whoami", managing, onGet(s.userAPI.whoami)},
		{"whoami/permissions", managing, onGet(s.ownPermissions)},
		{"version", managing, onGet(s.nodeAPI.version)},
		{"pages", managing, onGet(s.nodeAPI.pages)},
		{"arguments", managing, onGet(knownArguments)},
		{"cluster-name", managing, map[string]handler{http.MethodGet: s.nodeAPI.clusterName, http.MethodPut: only(administrating, s.nodeAPI.putClusterName)}},
		{"auth/hash_password/*", managing, onGet(s.nodeAPI.hashPassword)},
		{"reset", administrating, onDelete(s.nodeAPI.resetStatistics)},
		{"reset/*", administrating, onDelete(s.nodeAPI.resetStatistics)},
		{"feature-flags", managing, onGet(featureFlags)},
		{"feature-flags/*/enable", administrating, map[string]handler{http.MethodPut: enableFeatureFlag}},
		{"auth/attempts/*", monitoring, onGet(s.nodeAPI.loginAttempts)},
		{"auth/attempts/*/source", monitoring, onGet(s.nodeAPI.loginSources)},
		{"definitions", administrating, exported},
		{"definitions/*", administrating, exported},
		{"all-configuration", administrating, exported}, // An older name.
		{"rebalance/queues", administrating, onPost(s.nodeAPI.nothingToDo)},
		{"nodes", monitoring, onGet(s.nodeAPI.nodes)},
		{"nodes/*", monitoring, onGet(s.nodeAPI.node)},
		{"nodes/*/memory", monitoring, onGet(s.nodeAPI.nodeMemory)},
		{"nodes/*/memory/relative", monitoring, onGet(s.nodeAPI.nodeMemoryShares)},
		{"users", administrating, onGet(s.userAPI.users)},
		{"users/without-permissions", administrating, onGet(s.userAPI.usersWithoutPermissions)},
		{"users/bulk-delete", administrating, onPost(s.userAPI.deleteUsers)},
		{"users/*", administrating, managed(s.userAPI.user, s.userAPI.putUser, s.userAPI.deleteUser)},
		{"connections", managing, onGet(s.clientAPI.connections)},
		{"connections/*", managing, map[string]handler{
			http.MethodGet:    s.clientAPI.connection,
			http.MethodDelete: s.clientAPI.closeConnection,
		}},
		{"connections/username/*", managing, map[string]handler{
			http.MethodGet:    s.clientAPI.userConnections,
			http.MethodDelete: s.clientAPI.closeUserConnections,
		}},
		{"connections/*/channels", managing, onGet(s.clientAPI.connectionChannels)}, // It comes second, because a user may be named "channels".
		{"channels", managing, onGet(s.clientAPI.channels)},
		{"channels/*", managing, onGet(s.clientAPI.channel)},
		{"consumers", managing, onGet(s.clientAPI.consumers)},
		{"consumers/*", managing, onGet(s.clientAPI.consumers)},
		{"queues", managing, onGet(s.queueAPI.queues)},
		{"queues/detailed", managing, onGet(s.queueAPI.queues)}, // The plain list already has all details.
		{"queues/*", managing, onGet(s.queueAPI.queues)},
		{"queues/*/*", managing, managed(s.queueAPI.queue, s.declareAPI.putQueue, s.declareAPI.deleteQueue)},
		{"queues/*/*/actions", administrating, onPost(s.declareAPI.queueAction)},
		{"queues/quorum/*/*/status", managing, onGet(s.queueAPI.queueMembers)},
		{"queues/*/*/contents", managing, onDelete(s.declareAPI.purgeQueue)},
		{"queues/*/*/get", managing, onPost(s.limiters.gets.limitAPI(s.messageAPI.get))},
		{"queues/*/*/bindings", managing, onGet(s.queueAPI.queueBindings)},
		{"exchanges", managing, onGet(s.exchangeAPI.exchanges)},
		{"exchanges/*", managing, onGet(s.exchangeAPI.exchanges)},
		{"exchanges/*/*", managing, managed(s.exchangeAPI.exchange, s.declareAPI.putExchange, s.declareAPI.deleteExchange)},
		{"exchanges/*/*/publish", managing, onPost(s.limiters.publishes.limitAPI(s.messageAPI.publish))},
		{"exchanges/*/*/route", managing, onPost(s.messageAPI.route)},
		{"exchanges/*/*/bindings/source", managing, onGet(s.exchangeAPI.exchangeBindings)},
		{"exchanges/*/*/bindings/destination", managing, onGet(s.exchangeAPI.exchangeBindings)},
		{"bindings", managing, onGet(s.exchangeAPI.bindings)},
		{"bindings/*", managing, onGet(s.exchangeAPI.bindings)},
	}
}

// summaryRoutes returns the routes that sum up the cluster for the page's first view.
func (s *Server) summaryRoutes() []route {
	return []route{
		{"history", managing, onGet(s.summaryAPI.history)},
		{"history/*", managing, onGet(s.summaryAPI.history)},
		{"events", managing, onGet(s.summaryAPI.events)},
		{"attention", managing, onGet(s.summaryAPI.attention)},
		{"attention/*", managing, onGet(s.summaryAPI.attention)},
	}
}

func (s *Server) vhostRoutes() []route {
	return []route{
		{"vhosts", managing, onGet(s.vhostAPI.vhosts)},
		{"vhosts/*", administrating, managed(s.vhostAPI.vhost, s.vhostAPI.putVhost, s.vhostAPI.deleteVhost)},
		{"vhosts/*/deletion/protection", administrating, map[string]handler{
			http.MethodPost:   s.vhostAPI.setProtection("vhost protected over http", "true"),
			http.MethodDelete: s.vhostAPI.setProtection("vhost protection removed over http", ""),
		}},
		{"vhosts/*/start/*", administrating, onPost(s.nodeAPI.nothingToDo)},
		{"vhosts/*/connections", managing, onGet(s.clientAPI.connections)},
		{"vhosts/*/channels", managing, onGet(s.clientAPI.channels)},
	}
}

// only wraps the handler h, so that h requires a further right in addition to the route's right.
func only(need right, h handler) handler {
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
func (t *router) options(w http.ResponseWriter, r *http.Request, cors CORS) {
	found, _ := t.find(r)
	if found == nil {
		notFound(w)
		return
	}
	methods := allowed(found.methods)
	w.Header().Set("Allow", methods)
	cors.addPreflightHeaders(w, r, methods)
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
	setJSONHeaders(w)
	_, _ = w.Write(marshal(v)) // An error means that the client is gone.
}

func setJSONHeaders(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-cache")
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
