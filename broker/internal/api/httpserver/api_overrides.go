package httpserver

import (
	"context"
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// overrideHandlers changes the settings of a running queue, and pauses it.
//
// Only administrators override settings, because an override also wins over the operator policies that come later,
// and may name any dead-letter exchange. A user who may delete a queue may also pause it.
type overrideHandlers struct {
	*local
	source overrideSource
}

type overrideSource interface {
	// AwaitSettings returns once the queue obeys the changes that Topology.Change has made.
	AwaitSettings(context.Context, *topology.Queue) error
}

func (s *overrideHandlers) overrideRoutes() []route {
	return []route{
		{"queues/*/*/overrides", administrating, map[string]handler{http.MethodPatch: s.override}},
		{"queues/*/*/pause", managing, map[string]handler{
			http.MethodPut:    s.setPause("queue paused over http", true),
			http.MethodDelete: s.setPause("queue resumed over http", nil),
		}},
	}
}

func (s *overrideHandlers) override(w http.ResponseWriter, r *http.Request, args []string) {
	if change, ok := requestedOverrides(w, r); ok {
		s.changeOverrides(w, r, args, "queue overrides set over http", change)
	}
}

// requestedOverrides reads the change in a request's body. If the body is invalid, it answers the request.
func requestedOverrides(w http.ResponseWriter, r *http.Request) (_ policies.Overrides, ok bool) {
	var body arguments
	if !decode(w, r, &body) {
		return nil, false
	}
	_, namesPause := body[policies.Paused]
	switch {
	case len(body) == 0:
		badRequest(w, `want at least one setting, such as {"max-length":1000}; null removes an override`)
	case namesPause:
		badRequest(w, "paused: use PUT or DELETE on the queue's path, followed by /pause")
	default:
		return policies.Overrides(body), true
	}
	return nil, false
}

// setPause returns the handler that gives the override policies.Paused a value.
func (s *overrideHandlers) setPause(did string, value any) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		if s.checkVhost(w, r, args[0]) && checkPermission(w, r, users.Configure, topology.QueueKind, args[0], args[1]) {
			s.changeOverrides(w, r, args, did, policies.Overrides{policies.Paused: value})
		}
	}
}

// checkPermission reports whether the viewer is an administrator, or has a permission for an object. If not, it
// answers the request.
func checkPermission(w http.ResponseWriter, r *http.Request, action users.Action, kind topology.ResourceKind, vhost, name string) bool {
	v := viewerOf(r)
	if v.has(administrating) {
		return true
	}
	err := v.id.Check(r.Context(), login.Question{Vhost: vhost, Action: action, Kind: kind, Name: name})
	if err != nil {
		writeFailure(w, err)
	}
	return err == nil
}

func (s *overrideHandlers) changeOverrides(w http.ResponseWriter, r *http.Request, args []string, did string, change policies.Overrides) {
	s.change(w, r, did, args[0]+" "+args[1], func(r *http.Request) (bool, error) {
		q, ops, err := s.overridesOp(args[0], args[1], change)
		if err != nil {
			return false, err
		}
		if _, err := s.submit(r.Context(), edit{ops: ops}); err != nil {
			return false, err
		}
		return false, s.source.AwaitSettings(r.Context(), q)
	}, "change", change)
}

// overridesOp checks a change of a queue's overrides, and encodes it.
func (s *overrideHandlers) overridesOp(vhost, name string, change policies.Overrides) (q *topology.Queue, ops []byte, err error) {
	q = read(s.topology, func(state *topology.State) *topology.Queue { return state.Queue(vhost, name) })
	if q == nil {
		return nil, nil, apitypes.ErrNotFound
	}
	if problem := read(s.topology, topology.CheckOverridesLevel); problem != "" {
		return nil, nil, apitypes.Refused("%s", problem)
	}
	if problem := read(s.topology, func(state *topology.State) string { return topology.CheckOverrides(state, q, change) }); problem != "" {
		return nil, nil, apitypes.Invalid("%s", problem)
	}
	ops, err = topology.AppendChangeOverrides(nil, q.ID, change)
	return q, ops, err
}
