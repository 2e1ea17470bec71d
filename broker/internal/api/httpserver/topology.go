package httpserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Topology is the part of a Source that holds users, permissions, vhosts, policies, parameters and limits.
type Topology interface {
	// View runs f under a read lock, but does nothing while the broker starts. f must not block or call View.
	View(f func(*topology.State))
	// Change returns once every reachable broker has applied the ops. If no majority of the brokers is
	// up, it blocks until ctx ends, and the ops may still take effect later.
	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	// Add is like Change, for ops that create objects. It returns ErrRefused if the topology is full.
	Add(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	// DeleteVhost fails like Change. It returns ErrNotFound if there is no such vhost.
	DeleteVhost(ctx context.Context, name string) error
	// CheckInTouch returns an error unless a majority of the brokers answers this one. It may wait for seconds.
	CheckInTouch(ctx context.Context) error
}

// unlessOutOfTouch turns a 404 into a 503 if this broker has no majority, because it may then lack the newest objects.
func (s *local) unlessOutOfTouch(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(&checked404{ResponseWriter: w, request: r, topology: s.topology}, r)
	})
}

// checked404 is the response of unlessOutOfTouch.
type checked404 struct {
	http.ResponseWriter
	request    *http.Request
	topology   Topology
	isReplaced bool // the handler's body must be dropped
}

func (w *checked404) WriteHeader(status int) {
	var err error
	if status == http.StatusNotFound {
		err = w.topology.CheckInTouch(w.request.Context())
	}
	if err == nil {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.isReplaced = true
	w.Header().Del("Content-Length")
	w.Header().Del("Content-Encoding")
	writeFailure(w.ResponseWriter, fmt.Errorf("this broker can't tell whether that exists: %w", err))
}

func (w *checked404) Write(body []byte) (int, error) {
	if w.isReplaced {
		return len(body), nil
	}
	return w.ResponseWriter.Write(body)
}

// Unwrap serves http.ResponseController.
func (w *checked404) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// read calls get on the topology. It returns the zero value while the broker starts.
func read[T any](t Topology, get func(*topology.State) T) (result T) {
	t.View(func(state *topology.State) { result = get(state) })
	return result
}

// withKey returns the object in the list that has the same key as like, or nil.
func withKey[T objects.Keyed](list []T, like T) *T {
	if i := slices.IndexFunc(list, func(one T) bool { return one.Key() == like.Key() }); i >= 0 {
		return &list[i]
	}
	return nil
}

// findUser returns the named user, or nil. The topology never modifies the record.
func (s *local) findUser(name string) *users.User {
	return read(s.topology, func(state *topology.State) *users.User { return state.Users().Named(name) })
}

func (s *local) findVhost(name string) (v topology.Vhost, there bool) {
	s.topology.View(func(state *topology.State) { v, there = state.Vhost(name) })
	return v, there
}

func (s *local) hasVhost(name string) bool {
	_, there := s.findVhost(name)
	return there
}

// mayEnter reports whether the vhost exists and the user has permissions in it.
func mayEnter(t Topology, user, vhost string) bool {
	return read(t, func(state *topology.State) bool { return state.CheckVhost(user, vhost) == nil })
}

// An edit is one change of the topology. Its first op decides the result.
type edit struct {
	ops     []byte
	creates bool // The ops create an object, so the topology's size limit applies.
	// missing is the error if an object does not exist. The default is ErrNotFound.
	missing error
}

// errLastAdministrator is returned for a change that would leave no administrator who could undo it.
var errLastAdministrator = apitypes.Refused("this is the last administrator with a password: add another one first")

// submit makes an edit, and returns e.creates.
func (s *local) submit(ctx context.Context, e edit) (created bool, err error) {
	propose := s.topology.Change
	if e.creates {
		propose = s.topology.Add
	}
	results, err := propose(ctx, e.ops)
	if err != nil {
		return false, err
	}
	r := results[0]
	switch r.Code {
	case topology.Missing, topology.NoUser, topology.NoVhost:
		err = cmp.Or(e.missing, apitypes.ErrNotFound)
	case topology.Refused:
		err = errLastAdministrator
	case topology.Invalid:
		err = apitypes.Invalid("%q: names have up to 255 bytes, and a password hash must be a salt followed by a hash of its algorithm",
			r.Name)
	}
	return e.creates, err
}

// apply makes an edit, and responds as local.change does.
func (s *local) apply(w http.ResponseWriter, r *http.Request, did, name string, e edit, details ...any) {
	s.change(w, r, did, name, func(r *http.Request) (bool, error) { return s.submit(r.Context(), e) }, details...)
}

// checkVhost reports whether the vhost exists and the requesting user may access it. If not, it
// responds with 404, 401 or 503.
func (s *local) checkVhost(w http.ResponseWriter, r *http.Request, name string) bool {
	if !checkFound(w, s.hasVhost(name)) {
		return false
	}
	switch v := viewerOf(r); {
	case v.mayAccess(name):
		return true
	case v.unchecked != nil:
		writeFailure(w, v.unchecked)
	default:
		writeErrorOfKind(w, http.StatusUnauthorized, "not_authorised", "User not authorised to access virtual host", amqp.KindNoPermission)
	}
	return false
}

// checkPath is like checkVhost, for a list whose path may begin with a vhost.
func (s *local) checkPath(w http.ResponseWriter, r *http.Request, args []string) bool {
	return len(args) == 0 || s.checkVhost(w, r, args[0])
}
