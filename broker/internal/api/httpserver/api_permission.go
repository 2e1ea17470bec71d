package httpserver

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func newPermissionView(p *topology.Permission) apitypes.Permission { return apitypes.Permission(*p) }

func (s *Server) writePermissions(w http.ResponseWriter, r *http.Request, wanted func(*topology.Permission) bool) {
	list := filter(s.config.Source.Permissions(), wanted)
	slices.SortFunc(list, func(a, b topology.Permission) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.User, b.User))
	})
	writeList(w, r, list, func(p *topology.Permission) string { return p.User }, newPermissionView)
}

func (s *Server) permissions(w http.ResponseWriter, r *http.Request, _ []string) {
	s.writePermissions(w, r, func(*topology.Permission) bool { return true })
}

func (s *Server) userPermissions(w http.ResponseWriter, r *http.Request, args []string) {
	if _, ok := s.config.Source.User(args[0]); !ok {
		notFound(w)
		return
	}
	s.writePermissions(w, r, func(p *topology.Permission) bool { return p.User == args[0] })
}

func (s *Server) vhostPermissions(w http.ResponseWriter, r *http.Request, args []string) {
	if _, ok := s.findVhost(args[0]); !ok {
		notFound(w)
		return
	}
	s.writePermissions(w, r, func(p *topology.Permission) bool { return p.Vhost == args[0] })
}

func (s *Server) permission(w http.ResponseWriter, r *http.Request, args []string) {
	list := s.config.Source.Permissions()
	i := slices.IndexFunc(list, func(p topology.Permission) bool { return p.Vhost == args[0] && p.User == args[1] })
	if i < 0 {
		notFound(w)
		return
	}
	writeObject(w, r, newPermissionView(&list[i]))
}

// permissionRequest is a permission in the body of a PUT or in a definitions file.
type permissionRequest struct{ Configure, Write, Read *string }

// permission returns the requested permission, or the name of the first missing field.
func (r *permissionRequest) permission(user, vhost string) (p topology.Permission, missing string) {
	if i := slices.Index([]*string{r.Configure, r.Write, r.Read}, nil); i >= 0 {
		return p, []string{"configure", "write", "read"}[i]
	}
	return topology.Permission{User: user, Vhost: vhost, Configure: *r.Configure, Write: *r.Write, Read: *r.Read}, ""
}

// putPermission sets a user's permissions in a vhost.
func (s *Server) putPermission(w http.ResponseWriter, r *http.Request, args []string) {
	var body permissionRequest
	if !decode(w, r, &body) {
		return
	}
	p, missing := body.permission(args[1], args[0])
	if missing != "" {
		badRequest(w, "[{key_missing,"+missing+"}]") // RabbitMQ uses this text.
		return
	}
	s.change(w, r, "permission put over http", p.User, func(r *http.Request) (bool, error) {
		created, err := s.config.Source.PutPermission(r.Context(), p)
		if errors.Is(err, apitypes.ErrNotFound) {
			err = errNoUserOrVhost
		}
		return created, err
	})
}

// errNoUserOrVhost is RabbitMQ's error for a path that names a missing user or vhost.
var errNoUserOrVhost = fmt.Errorf("%w: vhost_or_user_not_found", apitypes.ErrInvalid)

func (s *Server) deletePermission(w http.ResponseWriter, r *http.Request, args []string) {
	s.change(w, r, "permission deleted over http", args[1], func(r *http.Request) (bool, error) {
		return false, s.config.Source.DeletePermission(r.Context(), args[1], args[0])
	})
}
