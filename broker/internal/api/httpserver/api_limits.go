package httpserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// limitsHandlers serves the limits of vhosts and users.
type limitsHandlers struct {
	*local
}

func (s *limitsHandlers) limitRoutes() []route {
	changes := func(user bool) map[string]handler {
		return map[string]handler{
			http.MethodPut: func(w http.ResponseWriter, r *http.Request, args []string) {
				s.putLimit(w, r, topology.LimitOf{User: user, Name: args[0]}, args[1])
			},
			http.MethodDelete: func(w http.ResponseWriter, r *http.Request, args []string) {
				s.deleteLimit(w, r, topology.LimitOf{User: user, Name: args[0]}, args[1])
			},
		}
	}
	return []route{
		{"vhost-limits", managing, onGet(s.vhostLimits)},
		{"vhost-limits/*", managing, onGet(s.vhostLimits)},
		{"vhost-limits/*/*", administrating, changes(false)},
		{"user-limits", managing, onGet(s.userLimits)},
		{"user-limits/*", managing, onGet(s.userLimits)},
		{"user-limits/*/*", administrating, changes(true)},
	}
}

// allLimits returns the limits of the vhosts and users that have any. The topology never modifies the inner maps.
func allLimits(state *topology.State) map[topology.LimitOf]apitypes.Limits {
	limits := make(map[topology.LimitOf]apitypes.Limits)
	for _, of := range state.Limits().Limited() {
		limits[of] = apitypes.Limits(state.Limits().Of(of))
	}
	return limits
}

// writeLimits lists the limits of all vhosts or users, or only of the one named in args.
func (s *limitsHandlers) writeLimits(w http.ResponseWriter, r *http.Request, user bool, args []string, sees func(name string) bool) {
	limits := read(s.topology, allLimits)
	list := filter(slices.Collect(maps.Keys(limits)), func(of *topology.LimitOf) bool {
		return of.User == user && (len(args) == 0 || of.Name == args[0]) && sees(of.Name)
	})
	base.Sort(list, func(a, b topology.LimitOf) int { return cmp.Compare(a.Name, b.Name) })
	writeList(w, r, list, func(of *topology.LimitOf) string { return of.Name }, func(of *topology.LimitOf) any {
		if user {
			return apitypes.UserLimits{User: of.Name, Value: limits[*of]}
		}
		return apitypes.VhostLimits{Vhost: of.Name, Value: limits[*of]}
	})
}

func (s *limitsHandlers) vhostLimits(w http.ResponseWriter, r *http.Request, args []string) {
	sees := func(string) bool { return true }
	if viewer := viewerOf(r); !viewer.has(monitoring) {
		sees = viewer.cachedMayAccess()
	}
	if checkFound(w, len(args) == 0 || s.hasVhost(args[0])) {
		s.writeLimits(w, r, false, args, sees)
	}
}

func (s *limitsHandlers) userLimits(w http.ResponseWriter, r *http.Request, args []string) {
	if checkFound(w, len(args) == 0 || s.findUser(args[0]) != nil) {
		s.writeLimits(w, r, true, args, func(string) bool { return true })
	}
}

// parseLimit parses one limit. If the limit is invalid, the second result is RabbitMQ's error text.
func parseLimit(of topology.LimitOf, name string, text json.RawMessage) (most int64, problem string) {
	switch {
	case !of.KnowsLimit(name) && of.User:
		return 0, fmt.Sprintf("Unrecognised terms [{<<%q>>,%s}] in user-limits", name, text)
	case !of.KnowsLimit(name):
		return 0, invalid(fmt.Sprintf("Unrecognised terms [{<<%q>>,%s}] in limits", name, text))
	case string(text) != "null" && json.Unmarshal(text, &most) == nil:
		return most, ""
	}
	problem = name + " should be a number, actually was " + string(text)
	if !of.User {
		problem = invalid(problem)
	}
	return 0, problem
}

// decodeLimits decodes a JSON object of limits. It also accepts [], which RabbitMQ exports if there
// are no limits.
func decodeLimits(text []byte) (values map[string]json.RawMessage, ok bool) {
	var list []any
	if json.Unmarshal(text, &list) == nil && list != nil {
		return nil, len(list) == 0
	}
	return values, json.Unmarshal(text, &values) == nil && values != nil
}

// parseLimits converts the limits of a vhost or a user to the argument of putLimits.
func parseLimits(of topology.LimitOf, values map[string]json.RawMessage) (change definitions.Limits, problem string) {
	change = definitions.Limits{Of: of, Most: make(map[string]*int64)}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		most, problem := parseLimit(of, name, values[name])
		if problem != "" {
			return change, problem
		}
		change.Most[name] = &most
	}
	return change, ""
}

// putLimits atomically changes limits. It returns ErrNotFound if there is no such vhost or user.
func (s *limitsHandlers) putLimits(ctx context.Context, l definitions.Limits) error {
	if (l.Of.User && s.findUser(l.Of.Name) == nil) || (!l.Of.User && !s.hasVhost(l.Of.Name)) {
		return apitypes.ErrNotFound
	}
	old := read(s.topology, func(state *topology.State) topology.Limits { return state.Limits().Of(l.Of) })
	maps.DeleteFunc(l.Most, func(name string, most *int64) bool {
		_, isSet := old[name]
		return most == nil && !isSet
	})
	if len(l.Most) == 0 {
		return nil
	}
	_, err := s.submit(ctx, edit{ops: l.AppendOps(nil)})
	return err
}

// decodeValue returns the field "value" of the request's body. If there is none, it writes the error response.
func decodeValue(w http.ResponseWriter, r *http.Request) (json.RawMessage, bool) {
	var body struct{ Value json.RawMessage }
	if !decode(w, r, &body) {
		return nil, false
	}
	if body.Value == nil {
		badRequest(w, keyMissing("value"))
	}
	return body.Value, body.Value != nil
}

func (s *limitsHandlers) putLimit(w http.ResponseWriter, r *http.Request, of topology.LimitOf, name string) {
	value, ok := decodeValue(w, r)
	if !ok {
		return
	}
	change, problem := parseLimits(of, map[string]json.RawMessage{name: value})
	if !checkValid(w, problem) {
		return
	}
	s.change(w, r, "limit put over http", of.Name+" "+name, func(r *http.Request) (bool, error) {
		err := s.putLimits(r.Context(), change)
		if of.User && errors.Is(err, apitypes.ErrNotFound) {
			err = apitypes.Invalid("no_such_user: %s", of.Name) // RabbitMQ uses this status code and text.
		}
		return false, err
	}, "value", change.Most[name])
}

// deleteLimit removes a limit. A missing limit is not an error.
func (s *limitsHandlers) deleteLimit(w http.ResponseWriter, r *http.Request, of topology.LimitOf, name string) {
	s.change(w, r, "limit deleted over http", of.Name+" "+name, func(r *http.Request) (bool, error) {
		if !of.KnowsLimit(name) {
			return false, nil
		}
		return false, s.putLimits(r.Context(), definitions.Limits{Of: of, Most: map[string]*int64{name: nil}})
	})
}
