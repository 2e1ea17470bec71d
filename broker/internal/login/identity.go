package login

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Identity is a user who has logged in. It never changes, so it is safe from any goroutine.
type Identity struct {
	Name    string
	Expires time.Time // zero for never
	claims
	client  string // the id of an MQTT client
	rights  backend
	checker *Checker // nil for an identity from Internal
}

// claims holds what the backends know about a user. Its JSON is stored with links: see users.OutsideOwner.
type claims struct {
	Step      loginconf.Step
	GivenTags []string `json:",omitempty"` // without the tags of an internal user, which may change
	From      string   `json:",omitempty"` // the client's IP address
	Scopes    []scope  `json:",omitempty"`
	DN        string   `json:",omitempty"`
	// Password is kept if a remote backend was asked. LDAP's queries may run under the user's account,
	// and a session on the page is checked again.
	Password string `json:",omitempty"`
}

// Internal returns the identity of one of the topology's users, or of users.Operator.
func Internal(view View, name string) *Identity {
	return &Identity{Name: name, claims: claims{Step: internalStep}, rights: internalUsers{view}}
}

// String returns the name, so that no log shows the rest.
func (id *Identity) String() string { return id.Name }

// IsInternal reports whether the topology alone knows the user.
func (id *Identity) IsInternal() bool { return id.Step == internalStep }

// HasOwnRights reports whether a backend other than the topology decides what the user may do. The
// topology may then have a different user of the same name.
func (id *Identity) HasOwnRights() bool { return id.Step.Authz != loginconf.Internal }

// Tags returns the user's present tags. REQUIRES: the topology's lock is not held.
func (id *Identity) Tags() []string {
	internal, is := id.rights.(internalUsers)
	if !is {
		return id.GivenTags
	}
	return slices.Concat(internal.tags(id.Name), id.GivenTags)
}

// Question asks for a right. Without a Kind, it asks whether the user may enter the vhost.
type Question struct {
	Vhost  string
	Action users.Action
	Kind   topology.ResourceKind
	Name   string
	// Topic is set if the question is about a routing key of a topic exchange.
	Topic  bool
	Key    string
	Client string // the id of an MQTT client, in a question about a key
}

// Refusal returns RabbitMQ's error for a question that is answered with no.
func (q Question) Refusal(user string) *amqp.Error {
	switch {
	case q.Kind == "":
		return topology.VhostRefused(q.Vhost, user)
	case q.Topic:
		return topology.TopicRefused(q.Key, q.Name, q.Vhost, user)
	}
	return topology.AccessRefused(q.Action, q.Kind, q.Name, q.Vhost, user)
}

// May returns nil if the user has a right, and otherwise the error for the client. The boolean is false
// if the backend gave no answer. May can block for seconds if Waits returns true. REQUIRES: the
// topology's lock is not held, unless the user has own rights and Waits returns false.
func (id *Identity) May(ctx context.Context, q Question) (refusal *amqp.Error, answered bool) {
	if q.Kind == topology.ExchangeKind && q.Name == "" {
		q.Name = "amq.default"
	}
	switch err := id.rights.may(ctx, id, q); {
	case err == nil:
		return nil, true
	case !errors.Is(err, ErrUnavailable):
		return q.Refusal(id.Name), true
	case q.Kind == "": // Clients give up after a 530.
		refusal = amqp.InternalError("access to vhost '%s' was not checked: the backend %s is unavailable", q.Vhost, id.Step.Authz)
	default:
		refusal = amqp.AccessRefused("access to %s '%s' in vhost '%s' was not checked: the backend %s is unavailable", q.Kind, q.Name, q.Vhost, id.Step.Authz)
	}
	refusal.Temporary = true
	return refusal, false
}

// Check is May for the HTTP API. Its error wraps apitypes.ErrForbidden for a refusal, and ErrUnavailable
// if the backend gave no answer.
func (id *Identity) Check(ctx context.Context, q Question) error {
	switch refusal, answered := id.May(ctx, q); {
	case refusal == nil:
		return nil
	case answered:
		return apitypes.WithKind(refusal.Kind, apitypes.Forbidden("%s", refusal.Text))
	default:
		return unavailable{errors.New(refusal.Reason())}
	}
}

// Waits reports whether May asks another machine.
func (id *Identity) Waits(q Question) bool { return id.rights.waits(q) }

// CacheTime returns how long an answer from another machine may be used. REQUIRES: Waits returned true.
func (id *Identity) CacheTime() time.Duration { return id.checker.config().CacheTime }

// Renew returns the identity for a new token of the same user. Other logins are checked only once, so
// for them Renew returns id.
func (id *Identity) Renew(ctx context.Context, token string) (*Identity, error) {
	if id.Step.Authn != loginconf.OAuth {
		return id, nil
	}
	next, err := id.checker.try(ctx, id.Step, Credentials{Password: token, IsToken: true, Client: id.client})
	if err != nil {
		return nil, err
	}
	if next.Name != id.Name {
		return nil, fmt.Errorf("the new token is for the user %q", next.Name)
	}
	next.From = id.From
	return next, nil
}

// encoded is an Identity in JSON.
type encoded struct {
	Name    string
	Expires time.Time `json:",omitzero"`
	claims
}

// Encode returns the identity in a form for Checker.Decode. The result may hold a password.
func (id *Identity) Encode() []byte {
	text, _ := json.Marshal(encoded{id.Name, id.Expires, id.claims}) // These types can always be encoded.
	return text
}

// AsOwner returns the owner for the user's links. It holds no password, and never expires. REQUIRES: the
// user has own rights.
func (id *Identity) AsOwner() string {
	kept := Identity{Name: id.Name, claims: id.claims}
	kept.Password, kept.From = "", "127.0.0.1" // A link connects from inside the broker.
	return users.OutsideOwner(kept.Encode())
}

// Owner returns the identity of a link's owner.
func (c *Checker) Owner(owner string) (*Identity, error) {
	if users.IsOutsideOwner(owner) {
		return c.Decode([]byte(owner))
	}
	return Internal(c.Topology, owner), nil
}

// CheckExists returns an error if the topology or LDAP says that the user is gone. Groups often keep a deleted
// member, so the user's rights don't show that. CheckExists returns nil if no backend can tell, or LDAP is down.
func (id *Identity) CheckExists(ctx context.Context) error {
	for _, name := range id.registers() {
		_, err := id.checker.backend(name).login(ctx, Credentials{User: id.Name, vouched: true})
		if errors.Is(err, errNoUser) {
			return fmt.Errorf("user '%s' was deleted", id.Name)
		}
		if errors.Is(err, errNoEntry) {
			return fmt.Errorf("user '%s': %w", id.Name, err)
		}
	}
	return nil
}

// registers returns those of the user's backends that can tell whether a user exists. The issuer of a token can't be
// asked. Neither can the HTTP service, because many services deny every login without a password.
func (id *Identity) registers() (backends []string) {
	if id.Step.Authn == loginconf.Internal {
		backends = append(backends, loginconf.Internal)
	}
	if (id.Step.Authn == loginconf.LDAP || id.Step.Authz == loginconf.LDAP) && canFindUsers(id.checker.config().Directory) {
		backends = append(backends, loginconf.LDAP)
	}
	return backends
}

// CheckLasting returns an error unless a link may keep the user's rights for good. It may if CheckExists would notice
// that the user has left. REQUIRES: the user has own rights.
func (id *Identity) CheckLasting() error {
	if len(id.registers()) > 0 || id.checker.config().UncheckedOwners {
		return nil
	}
	return fmt.Errorf("the broker can't find out whether user '%s' (%s) still exists, so no link may keep that user's rights: "+
		"let an administrator store the link, give both URIs of a shovel a host and a login, or set %s = true",
		id.Name, id.Step.Authz, loginconf.UncheckedOwnersKey)
}

// Decode returns an identity that a broker of this cluster has encoded. It fails if the identity has
// expired, or if this broker's chain lacks its backends.
func (c *Checker) Decode(text []byte) (*Identity, error) {
	var e encoded
	switch err := json.Unmarshal(text, &e); {
	case err != nil:
		return nil, err
	case !slices.Contains(c.config().Chain, e.Step):
		return nil, fmt.Errorf("this broker does not use the backend %s", e.Step.Authn)
	case !e.Expires.IsZero() && !time.Now().Before(e.Expires):
		return nil, errExpired
	}
	return &Identity{Name: e.Name, Expires: e.Expires, claims: e.claims, rights: c.backend(e.Step.Authz), checker: c}, nil
}
