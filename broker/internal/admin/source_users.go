package admin

import (
	"context"
	"errors"
)

// ErrInvalid is wrapped by a Source when a requested change is invalid.
var ErrInvalid = errors.New("admin: invalid")

// Access is the part of a Source that manages users, permissions, vhosts and policies. A change
// returns once every reachable broker has applied it. Without a majority it blocks until ctx ends,
// and may still take effect later. Errors wrap ErrInvalid or ErrRefused; deleting a missing object
// returns ErrNotFound.
type Access interface {
	Users() []User
	// User returns one user. It is called for each request.
	User(name string) (User, bool)
	// MayEnter reports whether the vhost exists and the user has permissions in it.
	MayEnter(user, vhost string) bool
	// PutUser creates a user, or changes a user's password and tags.
	PutUser(ctx context.Context, u User) (created bool, err error)
	DeleteUser(ctx context.Context, name string) error
	// HashPassword returns a value for User.PasswordHash, using SHA-256.
	HashPassword(password string) []byte

	Permissions() []Permission
	// PutPermission sets a user's permissions in a vhost. It returns ErrNotFound if there is no such
	// user or vhost.
	PutPermission(ctx context.Context, p Permission) (created bool, err error)
	DeletePermission(ctx context.Context, user, vhost string) error

	Vhosts() []Vhost
	// PutVhost creates a vhost or updates its metadata. The creator gets full permissions in a new
	// vhost.
	PutVhost(ctx context.Context, v Vhost, creator string) (created bool, err error)
	// DeleteVhost deletes a vhost with all that is in it, and closes its connections.
	DeleteVhost(ctx context.Context, name string) error

	Policies() []Policy
	// CheckPolicy validates p. The error wraps ErrInvalid or ErrRefused.
	CheckPolicy(p Policy) error
	// PutPolicy creates or replaces a policy.
	PutPolicy(ctx context.Context, p Policy) (created bool, err error)
	DeletePolicy(ctx context.Context, vhost, name string, operator bool) error
}

// Policy gives arguments to the queues and exchanges whose names match a pattern.
type Policy struct {
	Vhost, Name string
	// Operator marks an operator policy, whose limits apply in addition to the ordinary policy's.
	Operator   bool
	Pattern    string
	ApplyTo    string // "all", "queues", "exchanges", "classic_queues", "quorum_queues" or "streams"
	Priority   int64
	Definition map[string]any
}

// Applied describes the policies that apply to a queue or an exchange. An empty name means none.
type Applied struct {
	Policy, Operator string
	Definition       map[string]any // both policies merged
}

// User is someone who can log in.
type User struct {
	Name string
	// PasswordHash is a salt followed by the hash of salt and password. It is empty if the user can't
	// log in by password.
	PasswordHash []byte
	Hashing      string // "" for SHA-256, "sha512" or "md5"
	// Password, if set, is hashed and replaces PasswordHash. A Source never returns it.
	Password *string
	Tags     []string
	Limits   map[string]int64 // ignored by PutUser
	// SessionEpoch rises whenever the user's sessions end. PutUser ignores it.
	SessionEpoch uint64
}

// Permission holds a user's permissions in a vhost, as regular expressions for the names of queues
// and exchanges.
type Permission struct {
	User, Vhost            string
	Configure, Write, Read string
}

// Vhost is a virtual host.
type Vhost struct {
	Name        string
	Description string
	Tags        []string
	// DefaultQueueType applies to queues declared without x-queue-type: "classic" or "quorum". ""
	// means classic.
	DefaultQueueType string
}
