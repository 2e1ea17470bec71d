package httpserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// As in RabbitMQ, some HTTP requests run over a connection of the requesting user:
// those that change queues, exchanges or bindings, and those that publish or get messages. They
// therefore get the same permissions, limits and error texts as any AMQP client.

// asClient connects to the vhost as the requesting user, and passes the client to the callback.
// On failure it writes the error response and returns false. On success the caller must respond.
func (s *local) asClient(w http.ResponseWriter, r *http.Request, vhost string, do func(*inprocess.Client) error) bool {
	return s.asUser(w, r, viewerOf(r).name, vhost, changeTime, do)
}

// asUser is like asClient, with a timeout. The user is the requesting one, or users.Operator for the local operator.
func (s *local) asUser(w http.ResponseWriter, r *http.Request, user, vhost string, timeout time.Duration, do func(*inprocess.Client) error) bool {
	if !s.checkVhost(w, r, vhost) {
		return false
	}
	login := inprocess.Login{User: user, Identity: viewerOf(r).id, Vhost: vhost, Address: remote.Addr(r), Log: s.logger}
	if login.User == "" {
		refuse(w, "this needs a user with permissions in the virtual host: the data directory's token has no such permissions")
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	var refusal *amqp.Error
	if err := s.broker.AsClient(ctx, login, do); errors.As(err, &refusal) && ctx.Err() == nil {
		if lacking, is := errors.AsType[*inprocess.QuorumError](err); is {
			refusal = new(*refusal)
			refusal.Text += "; " + lacking.Shortage
		}
		answerRefusal(w, refusal)
		return false
	} else if err != nil {
		s.answerFailure(ctx, w, err)
		return false
	}
	if r.Method == http.MethodDelete && !strings.HasPrefix(pathOf(r), dryRunPrefix) {
		s.logOnly(r, "deleted over http", "path", r.URL.Path)
	}
	return true
}

// answerFailure writes the error response for an operation that ran under ctx.
func (s *local) answerFailure(ctx context.Context, w http.ResponseWriter, err error) {
	if ctx.Err() == nil {
		writeFailure(w, err)
		return
	}
	reason := "the broker took too long: the request may still have taken effect"
	var kind amqp.Kind
	if outage := s.outage(); outage != nil {
		reason += "; " + outage.Error()
		kind = apitypes.KindOf(outage)
	} else if alarm := s.alarm(); alarm != "" {
		reason += "; publishers have to wait: " + alarm
		kind = amqp.KindAlarm
	} else if lacking, is := errors.AsType[*inprocess.QuorumError](err); is {
		reason += "; " + lacking.Shortage
	}
	writeErrorOfKind(w, http.StatusServiceUnavailable, "not_done", reason, kind)
}

// answerRefusal writes the response for an error that would close an AMQP client's channel or connection.
func answerRefusal(w http.ResponseWriter, refusal *amqp.Error) {
	reason := refusal.Reason()
	code := refusal.Code
	if refusal.Temporary {
		code = amqp.CodeInternalError
	}
	switch code {
	case amqp.CodeNotFound:
		writeErrorOfKind(w, http.StatusNotFound, "Object Not Found", reason, refusal.Kind)
	case amqp.CodeAccessRefused, amqp.CodeNotAllowed:
		writeErrorOfKind(w, http.StatusUnauthorized, "not_authorised", reason, refusal.Kind)
	case amqp.CodeInternalError, amqp.CodeResourceError, amqp.CodeConnectionForced: // The request itself is valid.
		writeErrorOfKind(w, http.StatusServiceUnavailable, "not_done", reason, refusal.Kind)
	default:
		writeErrorOfKind(w, http.StatusBadRequest, "bad_request", reason, refusal.Kind)
	}
}

// created responds with 201, or with 204 if the object already existed.
func created(w http.ResponseWriter, existed bool) {
	if existed {
		w.WriteHeader(http.StatusNoContent)
	} else {
		w.WriteHeader(http.StatusCreated)
	}
}

// arguments is an AMQP table decoded from JSON. Whole numbers become integers.
type arguments amqp.Table

// UnmarshalJSON implements json.Unmarshaler.
func (a *arguments) UnmarshalJSON(text []byte) error {
	table, err := parseArguments(text, nil)
	*a = arguments(table)
	return err
}

// parseArguments reads a table with its types, which may be empty. The table is nil only after an error.
func parseArguments(text, types []byte) (amqp.Table, error) {
	table, err := amqpjson.ParseTable(text, types)
	switch {
	case err != nil:
		return nil, fmt.Errorf("arguments, headers and definitions: %w", err)
	case table == nil:
		return amqp.Table{}, nil
	}
	return table, nil
}
