package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// KindNoErrorObject is the kind of an answer whose body is not the API's error object. No broker sends this kind.
const KindNoErrorObject amqp.Kind = "no_error_object"

// notReady marks the answer of a broker that can't check logins, for example because it is stalled. That broker has
// changed nothing, so the request can be sent to the next one.
type notReady struct{ error }

func (e notReady) Unwrap() error { return e.error }

// ReadError returns the error object in the body of an answer. It supplies the kind if the broker has sent none.
func ReadError(answer *http.Response, body []byte) apitypes.ErrorAnswer {
	var object apitypes.ErrorAnswer
	if json.Unmarshal(body, &object) != nil || object.Reason == "" {
		return apitypes.ErrorAnswer{Reason: "the broker answered " + answer.Status, Kind: KindNoErrorObject}
	}
	if object.Kind == "" {
		object.Kind = kindOfReason(answer.StatusCode, object.Reason)
	}
	return object
}

// StatusError returns the error for an answer with an unexpected status. apitypes.KindOf tells the error's kind.
func (a *Client) StatusError(path string, answer *http.Response, body []byte) error {
	object := ReadError(answer, body)
	reason := apitypes.WithKind(object.Kind, errors.New(object.Reason))
	switch answer.StatusCode {
	case http.StatusBadRequest:
		return &exit.Error{Code: exit.Usage, Err: reason}
	case http.StatusConflict:
		return &exit.Error{Code: exit.Refused, Err: reason}
	case http.StatusServiceUnavailable:
		if object.Error == "not_ready" {
			return &exit.Error{Code: exit.Timeout, Err: notReady{reason}, Hint: "try again later, or name another broker with --url or --api"}
		}
		return &exit.Error{Code: exit.Timeout, Err: reason}
	case http.StatusUnauthorized, http.StatusForbidden:
		if object.Error == "not_authorised" { // The user is logged in, but lacks a right.
			return exit.Errorf(exit.Refused, a.rightsHint(object.Kind), "%s does not let user %q do that: %w", a.Host(), a.User, reason)
		}
		return exit.Errorf(exit.Refused, "check user and password in "+a.source+"; guest may log in over loopback only",
			"%s refused the login of user %q", a.Host(), a.User)
	case http.StatusMethodNotAllowed:
		return fmt.Errorf("%s answered %w", a.Host(), ErrNoSuchMethod)
	case http.StatusNotFound:
		if object.Error == "" || isBareNotFound(object) {
			return exit.Errorf(exit.NotFound, "", "%s has no %s", a.Host(), path)
		}
		return &exit.Error{Code: exit.NotFound, Err: reason}
	}
	return fmt.Errorf("%s answered %s", a.Host(), answer.Status)
}

// rightsHint returns the hint for a request that the broker refuses to a user who is logged in.
func (a *Client) rightsHint(kind amqp.Kind) string {
	switch kind {
	case amqp.KindNoPermission:
		return "an administrator can grant the permission: " + ui.CommandLine("user permit", "VHOST", []string{a.User})
	case amqp.KindLimitReached:
		return exit.LimitHint
	}
	return "an administrator can replace a user's tags: " + ui.CommandLine("user tags", "", []string{a.User, "TAG"})
}

// ErrNoSuchMethod is returned for the status 405, which RabbitMQ also gives for some paths that it lacks.
var ErrNoSuchMethod = errors.New("405 Method Not Allowed")
