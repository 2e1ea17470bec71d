package httpserver

import (
	"cmp"
	"errors"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func newTopicPermissionView(p *topology.TopicPermission) apitypes.TopicPermission {
	return apitypes.TopicPermission(*p)
}

func (s *Server) topicPermissionRoutes() []route {
	// listed returns a handler that lists the topic permissions of a vhost, a user or both.
	// If the path names both and nothing matches, the response is 404, as in RabbitMQ.
	listed := func(vhostAt, userAt int) map[string]handler {
		return map[string]handler{http.MethodGet: func(w http.ResponseWriter, r *http.Request, args []string) {
			list := filter(s.config.Source.TopicPermissions(), func(p *topology.TopicPermission) bool {
				return (vhostAt < 0 || p.Vhost == args[vhostAt]) && (userAt < 0 || p.User == args[userAt])
			})
			if !s.knows(args, vhostAt, userAt) || len(args) > 1 && len(list) == 0 {
				notFound(w)
				return
			}
			slices.SortFunc(list, func(a, b topology.TopicPermission) int {
				return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.User, b.User), cmp.Compare(a.Exchange, b.Exchange))
			})
			writeList(w, r, list, func(p *topology.TopicPermission) string { return p.User }, newTopicPermissionView)
		}}
	}
	of := listed(0, 1)
	of[http.MethodPut], of[http.MethodDelete] = s.putTopicPermission, s.deleteTopicPermission
	return []route{
		{"topic-permissions", administrating, listed(-1, -1)},
		{"topic-permissions/*/*", administrating, of},
		{"topic-permissions/*/*/*", administrating, of}, // GET ignores the exchange, as in RabbitMQ.
		{"vhosts/*/topic-permissions", administrating, listed(0, -1)},
		{"users/*/topic-permissions", administrating, listed(-1, 0)},
	}
}

// knows reports whether the vhost and the user in a path exist.
func (s *Server) knows(args []string, vhostAt, userAt int) bool {
	there := true
	if vhostAt >= 0 {
		_, there = s.findVhost(args[vhostAt])
	}
	if userAt >= 0 && there {
		_, there = s.config.Source.User(args[userAt])
	}
	return there
}

// topicPermissionRequest is a topic permission in the body of a PUT or in a definitions file.
type topicPermissionRequest struct{ Exchange, Write, Read *string }

// permission returns the requested permission, or the name of the first missing field.
func (r *topicPermissionRequest) permission(user, vhost string) (p topology.TopicPermission, missing string) {
	if i := slices.Index([]*string{r.Exchange, r.Write, r.Read}, nil); i >= 0 {
		return p, []string{"exchange", "write", "read"}[i]
	}
	return topology.TopicPermission{User: user, Vhost: vhost, Exchange: *r.Exchange, Write: *r.Write, Read: *r.Read}, ""
}

// putTopicPermission sets the routing keys that a user may use when publishing to an exchange, and
// in bindings that have this exchange as their source.
func (s *Server) putTopicPermission(w http.ResponseWriter, r *http.Request, args []string) {
	var body topicPermissionRequest
	if !decode(w, r, &body) {
		return
	}
	if len(args) > 2 && body.Exchange == nil {
		body.Exchange = &args[2]
	}
	p, missing := body.permission(args[1], args[0])
	if missing != "" {
		badRequest(w, "[{key_missing,"+missing+"}]") // RabbitMQ uses this text.
		return
	}
	s.change(w, r, "topic permission put over http", p.User, func(r *http.Request) (bool, error) {
		created, err := s.config.Source.PutTopicPermission(r.Context(), p)
		if errors.Is(err, apitypes.ErrNotFound) {
			err = errNoUserOrVhost
		}
		return created, err
	})
}

func (s *Server) deleteTopicPermission(w http.ResponseWriter, r *http.Request, args []string) {
	var exchange *string
	if len(args) > 2 {
		exchange = &args[2]
	}
	s.change(w, r, "topic permission deleted over http", args[1], func(r *http.Request) (bool, error) {
		err := s.config.Source.DeleteTopicPermission(r.Context(), args[1], args[0], exchange)
		if exchange != nil && errors.Is(err, apitypes.ErrNotFound) && s.hasTopicPermission(args[1], args[0]) {
			err = nil // As in RabbitMQ, a missing permission for this one exchange is not an error.
		}
		return false, err
	})
}

func (s *Server) hasTopicPermission(user, vhost string) bool {
	return slices.ContainsFunc(s.config.Source.TopicPermissions(), func(p topology.TopicPermission) bool { return p.User == user && p.Vhost == vhost })
}
