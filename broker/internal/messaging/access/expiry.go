package access

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// WatchExpiry closes the connection when its login expires.
func (a *Checker) WatchExpiry() {
	a.StopExpiry()
	if a.identity != nil && !a.identity.Expires.IsZero() {
		a.expiry = time.AfterFunc(time.Until(a.identity.Expires), func() { a.Connection.Fail(amqp.ConnectionForced("credential expired")) })
	}
}

// StopExpiry undoes WatchExpiry.
func (a *Checker) StopExpiry() {
	if a.expiry != nil {
		a.expiry.Stop()
	}
}

// Renew replaces the login's token, and reports whether the user has a new identity that may use the vhost. It
// returns false without a refusal if the login has no token to replace.
func (a *Checker) Renew(token string) (renewed bool, refusal *amqp.Error) {
	if a.identity == nil {
		return false, nil
	}
	var next *login.Identity
	var err error
	a.Reader.WaitFor(func() { next, err = a.identity.Renew(context.Background(), token) })
	switch {
	case next == a.identity: // The login is not by OAuth, so it has no token.
		return false, nil
	case errors.Is(err, login.ErrUnavailable):
		return false, amqp.InternalError("the new secret was not checked: the identity provider is unavailable")
	case err != nil:
		a.Log.Warn("new token refused", "user", a.User, "err", err)
		return false, amqp.NotAllowed("New secret was refused by one of the backends")
	}
	a.identity = next
	a.WatchExpiry()
	a.Reader.WaitFor(func() { refusal = a.CheckVhost() })
	if refusal != nil {
		return false, refusal
	}
	// The new token may give other rights, so cached routes and cached answers no longer hold.
	a.changes++
	if a.grants != nil {
		a.grants.forget()
	}
	return true, nil
}
