package admin

import "context"

// Rules is the part of a Source that manages limits, parameters and topic permissions. Changes
// behave as described for Access.
type Rules interface {
	// Limits lists those vhosts and users that have limits.
	Limits() []Limits
	// PutLimits atomically changes limits of a vhost or a user. A nil value removes a limit. It
	// returns ErrNotFound if there is no such vhost or user.
	PutLimits(ctx context.Context, of LimitOf, most map[string]*int64) error

	// Parameters returns all vhost parameters and global parameters.
	Parameters() []Parameter
	// CheckParameter validates p. The error wraps ErrInvalid or ErrRefused.
	CheckParameter(p Parameter) error
	// PutParameter creates or updates a parameter. It returns ErrNotFound if there is no such vhost.
	PutParameter(ctx context.Context, p Parameter) (created bool, err error)
	// DeleteParameter deletes a parameter. It ignores p.Value.
	DeleteParameter(ctx context.Context, p Parameter) error

	TopicPermissions() []TopicPermission
	// CheckTopicPermission validates p. The error wraps ErrInvalid or ErrRefused.
	CheckTopicPermission(p TopicPermission) error
	// PutTopicPermission sets the keys that a user may publish and bind with. It returns ErrNotFound
	// if there is no such user or vhost.
	PutTopicPermission(ctx context.Context, p TopicPermission) (created bool, err error)
	// DeleteTopicPermission removes a user's topic permission for one exchange, or for all exchanges
	// of the vhost if exchange is nil.
	DeleteTopicPermission(ctx context.Context, user, vhost string, exchange *string) error
}

// LimitOf identifies the vhost or user that limits apply to.
type LimitOf struct {
	User bool // else it is a vhost
	Name string
}

// Limits holds the limits of a vhost or a user by name, such as max-connections. A negative number
// means no limit.
type Limits struct {
	Of   LimitOf
	Most map[string]int64
}

// Parameter is a value that tools and plugins store. The broker does not act on it.
type Parameter struct {
	Vhost, Component, Name string // Vhost and Component are "" for a global one
	Value                  string // JSON
}

// TopicPermission holds regular expressions for the routing keys that a user may use to publish to
// a topic exchange (Write) and to bind from it (Read).
type TopicPermission struct {
	User, Vhost, Exchange string
	Write, Read           string
}
