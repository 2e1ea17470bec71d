package httpserver

import (
	"cmp"
	"errors"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

func newTopicPermissionView(p *users.TopicPermission) apitypes.TopicPermission {
	return apitypes.TopicPermission(*p)
}

func (s *permissionHandlers) topicPermissionsOf(of grantee) []users.TopicPermission {
	return filter(read(s.topology, allTopicPermissions), func(p *users.TopicPermission) bool { return of.has(p.Vhost, p.User) })
}

// topicPermissions responds with 404 if the path names a vhost and a user, and nothing matches, as RabbitMQ does.
func (s *permissionHandlers) topicPermissions(w http.ResponseWriter, r *http.Request, of grantee) {
	if list := s.topicPermissionsOf(of); checkFound(w, len(list) > 0 || of.vhost == "" || of.user == "") {
		base.Sort(list, func(a, b users.TopicPermission) int {
			return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.User, b.User), cmp.Compare(a.Exchange, b.Exchange))
		})
		writeList(w, r, list, func(p *users.TopicPermission) string { return p.User }, newTopicPermissionView)
	}
}

// topicPermissionRequest is a topic permission in the body of a PUT or in a definitions file.
type topicPermissionRequest struct{ Exchange, Write, Read *string }

// permission returns the requested permission, or the name of the first missing field.
func (r *topicPermissionRequest) permission(user, vhost string) (p users.TopicPermission, missing string) {
	if i := slices.Index([]*string{r.Exchange, r.Write, r.Read}, nil); i >= 0 {
		return p, []string{"exchange", "write", "read"}[i]
	}
	return users.TopicPermission{User: user, Vhost: vhost, Exchange: *r.Exchange, Write: *r.Write, Read: *r.Read}, ""
}

// requestedTopicPermission reads the topic permission of a PUT. If it is invalid, it answers the request.
func requestedTopicPermission(w http.ResponseWriter, r *http.Request, args []string) (p users.TopicPermission, ok bool) {
	var body topicPermissionRequest
	if !decode(w, r, &body) {
		return p, false
	}
	if len(args) > 2 && body.Exchange == nil {
		body.Exchange = &args[2]
	}
	p, missing := body.permission(args[1], args[0])
	return p, checkValid(w, cmp.Or(keyMissing(missing), users.CheckTopicPermission(&p)))
}

// putTopicPermission sets the routing keys that a user may use when publishing to an exchange, and
// in bindings that have this exchange as their source.
func (s *permissionHandlers) putTopicPermission(w http.ResponseWriter, r *http.Request, args []string) {
	if p, ok := requestedTopicPermission(w, r, args); ok {
		creates := withKey(read(s.topology, allTopicPermissions), p) == nil
		e := edit{ops: topology.AppendPutTopicPermission(nil, p), creates: creates, missing: errNoUserOrVhost}
		s.apply(w, r, "topic permission put over http", p.User, e, "vhost", p.Vhost, "exchange", p.Exchange, "write", p.Write, "read", p.Read)
	}
}

// deleteTopicPermission removes a user's topic permission for one exchange, or for all exchanges of a vhost.
func (s *permissionHandlers) deleteTopicPermission(w http.ResponseWriter, r *http.Request, args []string) {
	of, exchange := grantee{args[0], args[1]}, ""
	if len(args) > 2 {
		exchange = args[2]
	}
	s.change(w, r, "topic permission deleted over http", of.user, func(r *http.Request) (bool, error) {
		_, err := s.submit(r.Context(), edit{ops: topology.AppendDeleteTopicPermission(nil, of.user, of.vhost, exchange, exchange == "")})
		if exchange != "" && errors.Is(err, apitypes.ErrNotFound) && len(s.topicPermissionsOf(of)) > 0 {
			err = nil // As in RabbitMQ, a missing permission for this one exchange is not an error.
		}
		return false, err
	}, "vhost", of.vhost, "exchange", exchange)
}
