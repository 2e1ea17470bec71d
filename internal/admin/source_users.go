package admin

import (
	"context"
	"errors"
)

// ErrInvalid is what a Source wraps for a change that makes no sense.
var ErrInvalid = errors.New("admin: invalid")

// Access is the part of a Source that says who may do what, and where. Changes
// return when they hold on every broker that can be reached. They take a moment,
// or until ctx ends where there is no majority of brokers, and may then take
// effect later. They wrap ErrInvalid and ErrRefused; deleting what is not there
// is ErrNotFound.
type Access interface {
	Users() []User
	// User returns one user. It is called for each request.
	User(name string) (User, bool)
	// MayEnter says whether a user has permissions in a vhost that there is.
	MayEnter(user, vhost string) bool
	// PutUser makes a user, or changes password and tags of one.
	PutUser(ctx context.Context, u User) (created bool, err error)
	DeleteUser(ctx context.Context, name string) error
	// HashPassword is a PasswordHash with SHA-256.
	HashPassword(password string) []byte

	Permissions() []Permission
	// PutPermission says what a user may do in a vhost. ErrNotFound if there is no
	// such user or vhost.
	PutPermission(ctx context.Context, p Permission) (created bool, err error)
	DeletePermission(ctx context.Context, user, vhost string) error

	Vhosts() []Vhost
	// PutVhost makes a vhost, in which its creator may do everything, or changes
	// what one says.
	PutVhost(ctx context.Context, v Vhost, creator string) (created bool, err error)
	// DeleteVhost deletes a vhost with all that is in it, and closes its connections.
	DeleteVhost(ctx context.Context, name string) error

	Policies() []Policy
	// CheckPolicy says why there can't be such a policy: ErrInvalid, or ErrRefused.
	CheckPolicy(p Policy) error
	// PutPolicy makes a policy, or another one of its name.
	PutPolicy(ctx context.Context, p Policy) (created bool, err error)
	DeletePolicy(ctx context.Context, vhost, name string, operator bool) error
}

// Policy gives arguments to the queues and exchanges whose names match a pattern.
type Policy struct {
	Vhost, Name string
	// Operator says that it is an operator's policy, whose limits hold beside those of the other.
	Operator   bool
	Pattern    string
	ApplyTo    string // "all", "queues", "exchanges", "classic_queues", "quorum_queues" or "streams"
	Priority   int64
	Definition map[string]any
}

// Applied is what policies say of a queue or an exchange: nothing if it has no names.
type Applied struct {
	Policy, Operator string
	Definition       map[string]any // of both together
}

// User is someone who can log in.
type User struct {
	Name string
	// PasswordHash is a salt and after it the hash of the salt and the password;
	// empty where no password lets the user in.
	PasswordHash []byte
	Hashing      string // "" for SHA-256, "sha512" or "md5"
	// Password, where there is one, is to be hashed in the place of PasswordHash.
	// A Source returns none.
	Password *string
	Tags     []string
	Limits   map[string]int64 // PutUser leaves them as they are
	// SessionEpoch rises whenever the user's sessions end. PutUser ignores it.
	SessionEpoch uint64
}

// Permission is what a user may do in a vhost, each a regular expression for
// the names of queues and exchanges.
type Permission struct {
	User, Vhost            string
	Configure, Write, Read string
}

// Vhost is a virtual host.
type Vhost struct {
	Name        string
	Description string
	Tags        []string
	// DefaultQueueType is that of queues declared without x-queue-type: "classic" or "quorum",
	// "" for classic.
	DefaultQueueType string
}
