package httpserver

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// hashingAlgorithm is the prefix of RabbitMQ's names for password hashing algorithms.
const hashingAlgorithm = "rabbit_password_hashing_"

// unknownHashing is the error text for a password hash that MirrorMQ can't check.
const unknownHashing = "hashing_algorithm: want " + hashingAlgorithm + "sha256, …sha512 or …md5"

// saltedMD5 is the length of an MD5 hash with RabbitMQ's salt. All other hashes are longer.
const saltedMD5 = 20

// hashings maps the suffix of an algorithm's name to the value of User.Hashing.
var hashings = map[string]topology.Hashing{"sha256": topology.SHA256, "sha512": topology.SHA512, "md5": topology.MD5}

// userViewer returns a function that builds a user's view. The limits are read only once, for all
// calls of that function.
func (s *Server) userViewer() func(*topology.User) apitypes.User {
	limits := s.config.Source.Limits()
	return func(u *topology.User) apitypes.User {
		v := apitypes.User{
			Name: u.Name, Hash: base64.StdEncoding.EncodeToString(u.PasswordHash), Algorithm: hashingAlgorithm + cmp.Or(string(u.Hashing), "sha256"),
			Tags: notNil(u.Tags), Limits: apitypes.Limits{}, // An empty map prints as {}, not null.
		}
		maps.Copy(v.Limits, limits[topology.LimitOf{User: true, Name: u.Name}])
		return v
	}
}

func (s *Server) whoami(w http.ResponseWriter, r *http.Request, _ []string) {
	viewer := viewerOf(r)
	writeJSON(w, struct {
		Name string   `json:"name"`
		Tags []string `json:"tags"`
	}{viewer.name, notNil(viewer.tags)})
}

func (s *Server) users(w http.ResponseWriter, r *http.Request, _ []string) {
	list := s.config.Source.Users()
	slices.SortFunc(list, func(a, b topology.User) int { return cmp.Compare(a.Name, b.Name) })
	writeList(w, r, list, func(u *topology.User) string { return u.Name }, s.userViewer())
}

func (s *Server) user(w http.ResponseWriter, r *http.Request, args []string) {
	if u, ok := s.config.Source.User(args[0]); ok {
		writeObject(w, r, s.userViewer()(&u))
	} else {
		notFound(w)
	}
}

// userRequest is the body of PUT /api/users/NAME.
type userRequest struct {
	Password  *string `json:"password,omitempty"`
	Hash      *string `json:"password_hash"` // base64; "" for none
	Algorithm string  `json:"hashing_algorithm"`
	Tags      tagList `json:"tags"`
	// If the request omits a limit, that limit stays unchanged, as in RabbitMQ.
	Limits json.RawMessage `json:"limits,omitempty"`
}

// parseUserLimits validates limits and converts them for PutLimits. It returns nil if none are given.
func parseUserLimits(user string, text json.RawMessage) (change map[string]*int64, problem string) {
	if len(text) == 0 || string(text) == "null" {
		return nil, ""
	}
	values, ok := decodeLimits(text)
	if !ok {
		return nil, "limits: want an object"
	}
	return parseLimits(topology.LimitOf{User: true, Name: user}, values)
}

// user returns the user that the request describes, or the reason why the request is invalid.
func (u *userRequest) user(name string) (user definitions.User, problem string) {
	user.Name, user.Password, user.Tags = name, u.Password, u.Tags.tags
	if _, problem := parseUserLimits(name, u.Limits); problem != "" {
		return user, problem
	}
	switch {
	case !u.Tags.given:
		return user, "tags_not_present"
	case u.Password != nil && u.Hash != nil:
		return user, "both_password_and_password_hash_are_provided"
	case u.Hash != nil:
		var err error
		if user.PasswordHash, err = base64.StdEncoding.DecodeString(*u.Hash); err != nil {
			return user, "not_base64"
		}
		if u.Algorithm == "" && len(user.PasswordHash) == saltedMD5 { // RabbitMQ before 3.6 exported no algorithm.
			u.Algorithm = hashingAlgorithm + "md5"
		}
		name, ours := strings.CutPrefix(cmp.Or(u.Algorithm, hashingAlgorithm+"sha256"), hashingAlgorithm)
		hashing, known := hashings[name]
		if !ours || !known {
			return user, unknownHashing
		}
		user.Hashing = hashing
	}
	return user, ""
}

// putUser creates a user, or changes a user's password and tags. As in RabbitMQ, if the request has
// no password, the user's current password is removed.
func (s *Server) putUser(w http.ResponseWriter, r *http.Request, args []string) {
	var body userRequest
	if !decode(w, r, &body) {
		return
	}
	u, problem := body.user(args[0])
	if problem != "" {
		badRequest(w, problem)
		return
	}
	s.change(w, r, "user put over http", u.Name, func(r *http.Request) (bool, error) { return s.putWithLimits(r.Context(), u, body.Limits) })
}

// putWithLimits stores a user and the user's limits. REQUIRES: the limits are valid.
func (s *Server) putWithLimits(ctx context.Context, u definitions.User, limits json.RawMessage) (created bool, err error) {
	if u.Password != nil && *u.Password != "" { // Nobody can log in with an empty password, so treat it as no password.
		u.PasswordHash = s.config.Source.HashPassword(*u.Password)
	}
	created, err = s.config.Source.PutUser(ctx, u.User)
	if change, _ := parseUserLimits(u.Name, limits); err == nil && len(change) > 0 {
		err = s.config.Source.PutLimits(ctx, topology.LimitOf{User: true, Name: u.Name}, change)
	}
	return created, err
}

func (s *Server) deleteUser(w http.ResponseWriter, r *http.Request, args []string) {
	s.change(w, r, "user deleted over http", args[0], func(r *http.Request) (bool, error) {
		return false, s.config.Source.DeleteUser(r.Context(), args[0])
	})
}

func (s *Server) usersWithoutPermissions(w http.ResponseWriter, r *http.Request, _ []string) {
	permissions := s.config.Source.Permissions()
	list := filter(s.config.Source.Users(), func(u *topology.User) bool {
		return !slices.ContainsFunc(permissions, func(p topology.Permission) bool { return p.User == u.Name })
	})
	slices.SortFunc(list, func(a, b topology.User) int { return cmp.Compare(a.Name, b.Name) })
	writeList(w, r, list, func(u *topology.User) string { return u.Name }, s.userViewer())
}

// deleteUsers deletes the listed users, ignoring unknown names.
func (s *Server) deleteUsers(w http.ResponseWriter, r *http.Request, _ []string) {
	var body struct{ Users []string }
	if !decode(w, r, &body) {
		return
	}
	s.change(w, r, "users deleted over http", strings.Join(body.Users, ", "), func(r *http.Request) (bool, error) {
		for _, name := range body.Users {
			if err := s.config.Source.DeleteUser(r.Context(), name); err != nil && !errors.Is(err, apitypes.ErrNotFound) {
				return false, err
			}
		}
		return false, nil
	})
}
