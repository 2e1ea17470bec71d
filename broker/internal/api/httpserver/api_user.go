package httpserver

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// userHandlers serves users.
type userHandlers struct {
	*local
	limitsAPI *limitsHandlers
}

// hashingAlgorithm is the prefix of RabbitMQ's names for password hashing algorithms.
const hashingAlgorithm = "rabbit_password_hashing_"

// unknownHashing is the error text for a password hash that MirrorMQ can't check.
const unknownHashing = "hashing_algorithm: want " + hashingAlgorithm + "sha256, …sha512 or …md5"

// saltedMD5 is the length of an MD5 hash with RabbitMQ's salt. All other hashes are longer.
const saltedMD5 = 20

// hashings maps the suffix of an algorithm's name to the value of User.Hashing.
var hashings = map[string]users.Hashing{"sha256": users.SHA256, "sha512": users.SHA512, "md5": users.MD5}

func newUserView(state *topology.State, u *users.User) apitypes.User {
	v := apitypes.User{
		Name: u.Name, Hash: base64.StdEncoding.EncodeToString(users.ExportedHash(u.PasswordHash)), Algorithm: hashingAlgorithm + cmp.Or(string(u.Hashing), "sha256"),
		Tags: notNil(u.Tags), Limits: apitypes.Limits{}, // An empty map prints as {}, not null.
	}
	maps.Copy(v.Limits, state.Limits().Of(topology.LimitOf{User: true, Name: u.Name}))
	return v
}

// userViews lists all users, sorted by name.
func userViews(state *topology.State) (list []apitypes.User) {
	for _, u := range state.Users().All() {
		list = append(list, newUserView(state, u))
	}
	return list
}

func userName(u *apitypes.User) string { return u.Name }

func (s *userHandlers) whoami(w http.ResponseWriter, r *http.Request, _ []string) {
	viewer := viewerOf(r)
	writeJSON(w, struct {
		Name string   `json:"name"`
		Tags []string `json:"tags"`
		// IsInternal is true if the user's rights come from the backend internal.
		IsInternal bool `json:"is_internal_user"`
	}{viewer.name, notNil(viewer.tags), !viewer.hasOwnRights()})
}

func (s *userHandlers) users(w http.ResponseWriter, r *http.Request, _ []string) {
	writeList(w, r, read(s.topology, userViews), userName, itself)
}

func (s *userHandlers) user(w http.ResponseWriter, r *http.Request, args []string) {
	if u := s.findUser(args[0]); checkFound(w, u != nil) {
		writeObject(w, r, read(s.topology, func(state *topology.State) apitypes.User { return newUserView(state, u) }))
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

// limits validates the limits in the request. The result is empty if none are given.
func (u *userRequest) limits(user string) (change definitions.Limits, problem string) {
	values, ok := decodeLimits(u.Limits)
	if !ok && len(u.Limits) > 0 && string(u.Limits) != "null" {
		return change, "limits: want an object"
	}
	return parseLimits(topology.LimitOf{User: true, Name: user}, values)
}

// user returns the user that the request describes, or the reason why the request is invalid.
func (u *userRequest) user(name string) (user definitions.User, problem string) {
	user.Name, user.Password, user.Tags = name, u.Password, u.Tags.tags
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
		user.PasswordHash = users.StoredHash(user.PasswordHash)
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
func (s *userHandlers) putUser(w http.ResponseWriter, r *http.Request, args []string) {
	var body userRequest
	if !decode(w, r, &body) {
		return
	}
	u, problem := body.user(args[0])
	limits, limitsProblem := body.limits(u.Name)
	if !checkValid(w, cmp.Or(limitsProblem, problem, users.CheckUserName(u.Name))) {
		return
	}
	if u.Password != nil && *u.Password != "" { // Nobody can log in with an empty password, so treat it as no password.
		u.PasswordHash = metadata.HashPassword(*u.Password)
	}
	e := edit{ops: topology.AppendPutUser(nil, u.User), creates: s.findUser(u.Name) == nil}
	s.change(w, r, "user put over http", u.Name, func(r *http.Request) (bool, error) {
		created, err := s.submit(r.Context(), e)
		if err == nil && len(limits.Most) > 0 {
			err = s.limitsAPI.putLimits(r.Context(), limits)
		}
		return created, err
	}, "tags", strings.Join(u.Tags, ","))
}

// userDeletion returns the edit that deletes a user.
func userDeletion(name string) edit { return edit{ops: topology.AppendDeleteUser(nil, name)} }

func (s *userHandlers) deleteUser(w http.ResponseWriter, r *http.Request, args []string) {
	s.apply(w, r, "user deleted over http", args[0], userDeletion(args[0]))
}

func (s *userHandlers) usersWithoutPermissions(w http.ResponseWriter, r *http.Request, _ []string) {
	permissions := read(s.topology, allPermissions)
	list := filter(read(s.topology, userViews), func(u *apitypes.User) bool {
		return !slices.ContainsFunc(permissions, func(p users.Permission) bool { return p.User == u.Name })
	})
	writeList(w, r, list, userName, itself)
}

// deleteUsers deletes the listed users, ignoring unknown names.
func (s *userHandlers) deleteUsers(w http.ResponseWriter, r *http.Request, _ []string) {
	var body struct{ Users []string }
	if !decode(w, r, &body) {
		return
	}
	s.change(w, r, "users deleted over http", strings.Join(body.Users, ", "), func(r *http.Request) (bool, error) {
		for _, name := range body.Users {
			if _, err := s.submit(r.Context(), userDeletion(name)); err != nil && !errors.Is(err, apitypes.ErrNotFound) {
				return false, err
			}
		}
		return false, nil
	})
}
