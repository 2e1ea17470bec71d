package login

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// View runs a function under the topology's read lock.
type View func(func(*topology.State))

var (
	internalStep = loginconf.Step{Authn: loginconf.Internal, Authz: loginconf.Internal}

	errPassword = errors.New("no such user, or wrong password")
	errNoUser   = foreign{errPassword}
)

// internalUsers is the backend of the topology's own users.
type internalUsers struct{ view View }

func (b internalUsers) login(_ context.Context, given Credentials) (*Identity, error) {
	var u *users.User
	var ok bool
	b.view(func(s *topology.State) {
		u, ok = s.Users().Named(given.User), s.Users().VerifyPassword(given.User, given.Password) || given.vouched
	})
	switch {
	case u == nil:
		return nil, errNoUser
	case !ok:
		return nil, errPassword
	}
	return &Identity{Name: u.Name, claims: claims{GivenTags: u.Tags}}, nil
}

func (b internalUsers) tags(name string) (tags []string) {
	b.view(func(s *topology.State) {
		if u := s.Users().Actor(name); u != nil {
			tags = u.Tags
		}
	})
	return tags
}

func (internalUsers) waits(Question) bool { return false }

func (b internalUsers) may(_ context.Context, id *Identity, q Question) error {
	refusal := new(amqp.Error) // The view does nothing while the broker starts.
	b.view(func(s *topology.State) {
		switch {
		case q.Kind == "":
			refusal = s.CheckVhost(id.Name, q.Vhost)
		case q.Topic:
			refusal = s.CheckTopics(id.Name, q.Action, s.Exchange(q.Vhost, q.Name), q.Key)
		default:
			refusal = s.CheckAccess(id.Name, q.Vhost, q.Action, q.Kind, q.Name)
		}
	})
	return allowedIf(refusal == nil)
}

// CheckFirstUser checks the name and password of the first administrator.
func CheckFirstUser(name, password string) error {
	switch {
	case name == "" && password == "":
		return nil
	case name == "":
		return errors.New("admin user: a password is given, but no name")
	case password == "":
		return fmt.Errorf("admin user %q: no password", name)
	case name == users.Guest:
		return errors.New("admin user guest: this user already exists and can log in only over loopback; choose another name")
	case len(name) > 255:
		return errors.New("admin user: the name is longer than 255 bytes")
	}
	return nil
}
