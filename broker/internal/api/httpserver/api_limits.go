package httpserver

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// limitNames lists the valid limit names. The key is false for vhosts and true for users.
var limitNames = map[bool][]string{false: {"max-connections", "max-queues"}, true: {"max-connections", "max-channels"}}

func (s *Server) limitRoutes() []route {
	get := func(h handler) map[string]handler { return map[string]handler{http.MethodGet: h} }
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
		{"vhost-limits", managing, get(s.vhostLimits)},
		{"vhost-limits/*", managing, get(s.vhostLimits)},
		{"vhost-limits/*/*", administrating, changes(false)},
		{"user-limits", managing, get(s.userLimits)},
		{"user-limits/*", managing, get(s.userLimits)},
		{"user-limits/*/*", administrating, changes(true)},
	}
}

// writeLimits lists the limits of all vhosts or users, or only of the one named in args.
func (s *Server) writeLimits(w http.ResponseWriter, r *http.Request, user bool, args []string, sees func(name string) bool) {
	limits := s.config.Source.Limits()
	list := filter(slices.Collect(maps.Keys(limits)), func(of *topology.LimitOf) bool {
		return of.User == user && (len(args) == 0 || of.Name == args[0]) && sees(of.Name)
	})
	slices.SortFunc(list, func(a, b topology.LimitOf) int { return cmp.Compare(a.Name, b.Name) })
	writeList(w, r, list, func(of *topology.LimitOf) string { return of.Name }, func(of *topology.LimitOf) any {
		if user {
			return apitypes.UserLimits{User: of.Name, Value: limits[*of]}
		}
		return apitypes.VhostLimits{Vhost: of.Name, Value: limits[*of]}
	})
}

func (s *Server) vhostLimits(w http.ResponseWriter, r *http.Request, args []string) {
	sees := func(string) bool { return true }
	if viewer := viewerOf(r); !viewer.has(monitoring) {
		sees = viewer.cachedMayAccess()
	}
	if len(args) > 0 {
		if _, there := s.findVhost(args[0]); !there {
			notFound(w)
			return
		}
	}
	s.writeLimits(w, r, false, args, sees)
}

func (s *Server) userLimits(w http.ResponseWriter, r *http.Request, args []string) {
	if len(args) > 0 {
		if _, there := s.config.Source.User(args[0]); !there {
			notFound(w)
			return
		}
	}
	s.writeLimits(w, r, true, args, func(string) bool { return true })
}

// parseLimit parses one limit. If the limit is invalid, the second result is RabbitMQ's error text.
func parseLimit(of topology.LimitOf, name string, text json.RawMessage) (most int64, problem string) {
	switch {
	case !slices.Contains(limitNames[of.User], name) && of.User:
		return 0, fmt.Sprintf("Unrecognised terms [{<<%q>>,%s}] in user-limits", name, text)
	case !slices.Contains(limitNames[of.User], name):
		return 0, invalid(fmt.Sprintf("Unrecognised terms [{<<%q>>,%s}] in limits", name, text))
	case string(text) != "null" && json.Unmarshal(text, &most) == nil:
		return most, ""
	}
	if problem = name + " should be a number, actually was " + string(text); !of.User {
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

// parseLimits converts the limits of a vhost or a user to the argument of PutLimits.
func parseLimits(of topology.LimitOf, values map[string]json.RawMessage) (change map[string]*int64, problem string) {
	change = make(map[string]*int64)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		most, problem := parseLimit(of, name, values[name])
		if problem != "" {
			return nil, problem
		}
		change[name] = &most
	}
	return change, ""
}

// valueRequest is the body of a request that sets a value.
type valueRequest struct {
	Value json.RawMessage `json:"value"`
}

// decodeValue returns the request's value. If there is none, it writes the error response.
func decodeValue(w http.ResponseWriter, r *http.Request) (json.RawMessage, bool) {
	var body valueRequest
	if !decode(w, r, &body) {
		return nil, false
	}
	if body.Value == nil {
		badRequest(w, "[{key_missing,value}]") // RabbitMQ uses this text.
		return nil, false
	}
	return body.Value, true
}

func (s *Server) putLimit(w http.ResponseWriter, r *http.Request, of topology.LimitOf, name string) {
	value, ok := decodeValue(w, r)
	if !ok {
		return
	}
	most, problem := parseLimit(of, name, value)
	if problem != "" {
		badRequest(w, problem)
		return
	}
	s.change(w, r, "limit put over http", strings.Join([]string{of.Name, name}, " "), func(r *http.Request) (bool, error) {
		err := s.config.Source.PutLimits(r.Context(), of, map[string]*int64{name: &most})
		if of.User && errors.Is(err, apitypes.ErrNotFound) {
			err = fmt.Errorf("%w: no_such_user: %s", apitypes.ErrInvalid, of.Name) // RabbitMQ uses this status code and text.
		}
		return false, err
	})
}

// deleteLimit removes a limit. A missing limit is not an error.
func (s *Server) deleteLimit(w http.ResponseWriter, r *http.Request, of topology.LimitOf, name string) {
	s.change(w, r, "limit deleted over http", strings.Join([]string{of.Name, name}, " "), func(r *http.Request) (bool, error) {
		if !slices.Contains(limitNames[of.User], name) {
			return false, nil
		}
		return false, s.config.Source.PutLimits(r.Context(), of, map[string]*int64{name: nil})
	})
}
