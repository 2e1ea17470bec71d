package httpserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// As in RabbitMQ, some HTTP requests run over an in-process AMQP connection of the requesting user:
// those that change queues, exchanges or bindings, and those that publish or get messages. They
// therefore get the same permissions, limits and error texts as any AMQP client.

// asClient opens a channel in the vhost as the requesting user, and passes it to the callback.
// On failure it writes the error response and returns false. On success the caller must respond.
func (s *Server) asClient(w http.ResponseWriter, r *http.Request, vhost string, do func(context.Context, *amqp.Channel) error) bool {
	if !s.checkVhost(w, r, vhost) {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	if err := s.overAMQP(ctx, r, vhost, do); err != nil {
		s.answerFailure(ctx, w, err)
		return false
	}
	if r.Method == http.MethodDelete {
		s.config.Logger.Info("deleted over http", "path", r.URL.Path, "by", viewerOf(r).name)
	}
	return true
}

// answerFailure writes the error response for an operation that ran under ctx.
func (s *Server) answerFailure(ctx context.Context, w http.ResponseWriter, err error) {
	var refusal *amqp.Error
	switch {
	case ctx.Err() != nil:
		reason := "the broker took too long: the request may still have taken effect"
		if alarm := s.alarm(); alarm != "" {
			reason += "; publishers have to wait: " + alarm
		}
		writeError(w, http.StatusServiceUnavailable, "not_done", reason)
	case !errors.As(err, &refusal), refusal == amqp.ErrClosed:
		writeFailure(w, err)
	default:
		// Strip the name of the reply code, such as "PRECONDITION_FAILED - ".
		_, reason, _ := strings.Cut(refusal.Reason, " - ")
		reason = cmp.Or(reason, refusal.Reason)
		switch refusal.Code {
		case amqp.NotFound:
			writeError(w, http.StatusNotFound, "Object Not Found", reason)
		case amqp.AccessRefused, amqp.NotAllowed:
			refuse(w, reason)
		case amqp.InternalError, amqp.ResourceError, amqp.ConnectionForced: // The request itself is valid.
			writeError(w, http.StatusServiceUnavailable, "not_done", reason)
		default:
			badRequest(w, reason)
		}
	}
}

// alarm describes an active alarm of any broker, or returns "".
func (s *Server) alarm() string {
	for _, b := range s.config.Source.Cluster().Brokers {
		if b.Alarm != "" {
			return b.Name + " is " + b.Alarm
		}
	}
	return ""
}

func (s *Server) overAMQP(ctx context.Context, r *http.Request, vhost string, do func(context.Context, *amqp.Channel) error) error {
	user := viewerOf(r).name
	if user == "" { // The AMQP server would count an empty user name as a wrong password.
		return fmt.Errorf("%w: this needs a user with permissions in the virtual host: the data directory's token has no such permissions", apitypes.ErrForbidden)
	}
	socket, err := s.config.Source.Connect(remoteAddr(r), user)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	c, err := amqp.Open(socket, amqp.Config{
		Vhost: vhost, SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user}},
		Properties: amqp.Table{"connection_name": "HTTP API", "product": "MirrorMQ"},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	ch, err := c.Channel()
	if err != nil {
		return err
	}
	err = do(ctx, ch)
	var refusal *amqp.Error
	if err == nil || errors.As(err, &refusal) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return fmt.Errorf("%w: %w", apitypes.ErrInvalid, err) // AMQP can't encode the request: for example, a name has 256 bytes.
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
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var table map[string]any
	if err := decoder.Decode(&table); err != nil {
		if string(text) == "[]" { // PHP and Erlang print an empty table as [].
			return nil
		}
		return errors.New("arguments, headers and definitions: want an object")
	}
	*a = arguments(tables.Convert[amqp.Table](table))
	return nil
}
