package httpserver

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// permissionHandlers serves permissions and topic permissions.
type permissionHandlers struct {
	*local
}

func newPermissionView(p *users.Permission) apitypes.Permission { return apitypes.Permission(*p) }

// grantee selects permissions by vhost and user. An empty field selects all.
type grantee struct{ vhost, user string }

func (g grantee) has(vhost, user string) bool {
	return (g.vhost == "" || g.vhost == vhost) && (g.user == "" || g.user == user)
}

// exists reports whether the vhost and the user exist, as far as g names them.
func (s *permissionHandlers) exists(g grantee) bool {
	return (g.vhost == "" || s.hasVhost(g.vhost)) && (g.user == "" || s.findUser(g.user) != nil)
}

func (s *permissionHandlers) permissionRoutes() []route {
	all := func([]string) grantee { return grantee{} }
	ofVhost := func(args []string) grantee { return grantee{vhost: args[0]} }
	ofUser := func(args []string) grantee { return grantee{user: args[0]} }
	ofBoth := func(args []string) grantee { return grantee{args[0], args[1]} }
	list := func(of func([]string) grantee, h func(http.ResponseWriter, *http.Request, grantee)) handler {
		return func(w http.ResponseWriter, r *http.Request, args []string) {
			if checkFound(w, s.exists(of(args))) {
				h(w, r, of(args))
			}
		}
	}
	topics := managed(list(ofBoth, s.topicPermissions), s.putTopicPermission, s.deleteTopicPermission)
	return []route{
		{"permissions", administrating, onGet(list(all, s.permissions))},
		{"permissions/*/*", administrating, managed(s.permission, s.putPermission, s.deletePermission)},
		{"vhosts/*/permissions", administrating, onGet(list(ofVhost, s.permissions))},
		{"users/*/permissions", administrating, onGet(list(ofUser, s.permissions))},
		{"topic-permissions", administrating, onGet(list(all, s.topicPermissions))},
		{"topic-permissions/*/*", administrating, topics},
		{"topic-permissions/*/*/*", administrating, topics}, // GET ignores the exchange, as in RabbitMQ.
		{"vhosts/*/topic-permissions", administrating, onGet(list(ofVhost, s.topicPermissions))},
		{"users/*/topic-permissions", administrating, onGet(list(ofUser, s.topicPermissions))},
	}
}

func (s *permissionHandlers) permissions(w http.ResponseWriter, r *http.Request, of grantee) {
	list := filter(read(s.topology, allPermissions), func(p *users.Permission) bool { return of.has(p.Vhost, p.User) })
	base.SortStable(list, func(a, b users.Permission) int { return cmp.Compare(a.Vhost, b.Vhost) })
	writeList(w, r, list, func(p *users.Permission) string { return p.User }, newPermissionView)
}

func (s *permissionHandlers) permission(w http.ResponseWriter, r *http.Request, args []string) {
	p := withKey(read(s.topology, allPermissions), users.Permission{Vhost: args[0], User: args[1]})
	if checkFound(w, p != nil) {
		writeObject(w, r, newPermissionView(p))
	}
}

// permissionRequest is a permission in the body of a PUT or in a definitions file.
type permissionRequest struct{ Configure, Write, Read *string }

// permission returns the requested permission, or the name of the first missing field.
func (r *permissionRequest) permission(user, vhost string) (p users.Permission, missing string) {
	if i := slices.Index([]*string{r.Configure, r.Write, r.Read}, nil); i >= 0 {
		return p, []string{"configure", "write", "read"}[i]
	}
	return users.Permission{User: user, Vhost: vhost, Configure: *r.Configure, Write: *r.Write, Read: *r.Read}, ""
}

// requestedPermission reads the permission of a PUT. If it is invalid, it answers the request.
func requestedPermission(w http.ResponseWriter, r *http.Request, args []string) (p users.Permission, ok bool) {
	var body permissionRequest
	if !decode(w, r, &body) {
		return p, false
	}
	p, missing := body.permission(args[1], args[0])
	return p, checkValid(w, cmp.Or(keyMissing(missing), users.CheckPermission(&p)))
}

// putPermission sets a user's permissions in a vhost.
func (s *permissionHandlers) putPermission(w http.ResponseWriter, r *http.Request, args []string) {
	p, ok := requestedPermission(w, r, args)
	if !ok {
		return
	}
	e := edit{ops: topology.AppendPutPermission(nil, p), creates: !mayEnter(s.topology, p.User, p.Vhost), missing: errNoUserOrVhost}
	s.apply(w, r, "permission put over http", p.User, e, "vhost", p.Vhost, "configure", p.Configure, "write", p.Write, "read", p.Read)
}

// keyMissing returns RabbitMQ's text for a field that a request lacks, or "" if the name is "".
func keyMissing(name string) string {
	if name == "" {
		return ""
	}
	return "[{key_missing," + name + "}]"
}

// errNoUserOrVhost is RabbitMQ's error for a path that names a missing user or vhost.
var errNoUserOrVhost = apitypes.WithKind(apitypes.KindNoUserOrVhost, apitypes.Invalid("vhost_or_user_not_found"))

func (s *permissionHandlers) deletePermission(w http.ResponseWriter, r *http.Request, args []string) {
	s.apply(w, r, "permission deleted over http", args[1], edit{ops: topology.AppendDeletePermission(nil, args[1], args[0])}, "vhost", args[0])
}
