package httpserver

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/tracing"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// traceHandlers serves traces.
type traceHandlers struct {
	*local
}

// A trace costs the whole vhost some speed and disk, so only those who may set its policies can start or change one.
// All users of the vhost may search it, each with their own permissions. The path is not "traces", because
// RabbitMQ's plugin for trace files gives that path another meaning.

const (
	defaultStories = 20
	searchTime     = 40 * time.Second
)

func (s *traceHandlers) traceRoutes() []route {
	list := s.limiters.reads.limitAPI(unlessUnchecked(s.listTraces))
	get := s.limiters.reads.limitAPI(s.getTrace)
	search := s.limiters.searches.limitAPI(s.searchTrace)
	start := s.limiters.imports.limitAPI(only(policymaking, s.startTrace))
	stop := only(policymaking, s.stopTrace)
	remove := only(policymaking, s.deleteTrace)
	return []route{
		{"message-traces", managing, onGet(list)},
		{"message-traces/*", managing, onGet(list)},
		{"message-traces/*/*", managing, managed(get, start, remove)},
		{"message-traces/*/*/stop", managing, onPost(stop)},
		{"message-traces/*/*/extend", policymaking, onPost(s.extendTrace)},
		{"message-traces/*/*/stories", managing, onGet(search)},
	}
}

// tracesOf returns the service, or nil if it has written an error response.
func (s *traceHandlers) tracesOf(w http.ResponseWriter, r *http.Request, args []string) *tracing.Service {
	if !s.checkPath(w, r, args) {
		return nil
	}
	jobs, err := s.servingJobs()
	if err != nil {
		writeFailure(w, err)
	}
	return jobs.Traces
}

func (s *traceHandlers) listTraces(w http.ResponseWriter, r *http.Request, args []string) {
	if service := s.tracesOf(w, r, args); service != nil {
		mayAccess := viewerOf(r).cachedMayAccess()
		list := filter(service.List(), func(t *apitypes.Trace) bool { return inPath(args, t.Vhost) && mayAccess(t.Vhost) })
		writeList(w, r, list, func(t *apitypes.Trace) string { return t.Name }, itself)
	}
}

func (s *traceHandlers) getTrace(w http.ResponseWriter, r *http.Request, args []string) {
	if service := s.tracesOf(w, r, args); service != nil {
		t, err := service.Get(args[0], args[1])
		writeResult(w, err, t)
	}
}

// traceChange is a request that changes a trace.
type traceChange struct {
	service     *tracing.Service
	vhost, name string
	body        apitypes.TraceRequest
}

// readTraceChange returns false if it has written an error response.
func (s *traceHandlers) readTraceChange(w http.ResponseWriter, r *http.Request, args []string) (c traceChange, ok bool) {
	c = traceChange{service: s.tracesOf(w, r, args), vhost: args[0], name: args[1]}
	ok = c.service != nil && decode(w, r, &c.body)
	return c, ok
}

func (s *traceHandlers) startTrace(w http.ResponseWriter, r *http.Request, args []string) {
	c, ok := s.readTraceChange(w, r, args)
	if !ok {
		return
	}
	user := cmp.Or(viewerOf(r).name, users.Operator)
	s.change(w, r, "trace started over http", c.name, func(r *http.Request) (created bool, err error) {
		return true, c.service.Start(r.Context(), c.vhost, c.name, user, c.body)
	}, "vhost", c.vhost)
}

func (s *traceHandlers) stopTrace(w http.ResponseWriter, r *http.Request, args []string) {
	c, ok := s.readTraceChange(w, r, args)
	if !ok {
		return
	}
	s.change(w, r, "trace stopped over http", c.name, func(r *http.Request) (created bool, err error) {
		return false, c.service.Stop(r.Context(), c.vhost, c.name)
	}, "vhost", c.vhost)
}

func (s *traceHandlers) deleteTrace(w http.ResponseWriter, r *http.Request, args []string) {
	c, ok := s.readTraceChange(w, r, args)
	if !ok {
		return
	}
	s.change(w, r, "trace deleted over http", c.name, func(r *http.Request) (created bool, err error) {
		return false, c.service.Delete(r.Context(), c.vhost, c.name)
	}, "vhost", c.vhost)
}

// extendTrace logs nothing, because the follower of a live trace calls it again and again.
func (s *traceHandlers) extendTrace(w http.ResponseWriter, r *http.Request, args []string) {
	c, ok := s.readTraceChange(w, r, args)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	if err := c.service.Extend(ctx, c.vhost, c.name, c.body.ForSeconds); err != nil {
		writeFailure(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (s *traceHandlers) searchTrace(w http.ResponseWriter, r *http.Request, args []string) {
	service := s.tracesOf(w, r, args)
	if service == nil {
		return
	}
	query, problem := parseTraceQuery(r.URL.Query())
	if !checkValid(w, problem) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), searchTime)
	defer cancel()
	check := func(login.Question) error { return nil } // The local operator has all rights.
	if id := viewerOf(r).id; id != nil {
		check = func(q login.Question) error { return id.Check(ctx, q) }
	}
	if err := check(login.Question{Vhost: args[0]}); err != nil { // An administrator without permissions would find nothing.
		writeFailure(w, err)
		return
	}
	found, err := service.Search(ctx, args[0], args[1], query, tracing.Viewer{Check: check, Owns: viewerOf(r).owns})
	for i := range found.Stories {
		if story := &found.Stories[i]; story.Payload != "" {
			story.Payload, story.Encoding = payloadView([]byte(story.Payload), story.Size)
		}
	}
	writeResult(w, err, found)
}

func parseTraceQuery(v url.Values) (q tracing.Query, problem string) {
	number := func(name string, bits int) uint64 {
		n, err := strconv.ParseUint(cmp.Or(v.Get(name), "0"), 10, bits)
		if err != nil {
			problem = name + ": want a whole number from 0 on"
		}
		return n
	}
	q = tracing.Query{
		TraceFilter: apitypes.TraceFilter{
			MessageID:  v.Get("message_id"),
			Header:     v.Get("header"),
			Value:      v.Get("value"),
			RoutingKey: v.Get("routing_key"),
			AnyID:      v.Get("any_id") == "true",
		},
		Kind:   traces.Kind(v.Get("step")),
		Queue:  v.Get("queue"),
		Since:  time.UnixMilli(int64(number("since", 63))),
		From:   number("from", 64),
		Before: number("before", 64),
		Recent: v.Get("recent") == "true",
		Count:  cmp.Or(int(number("count", 31)), defaultStories),
	}
	if until := number("until", 63); until > 0 {
		q.Until = time.UnixMilli(int64(until))
	}
	return q, problem
}
