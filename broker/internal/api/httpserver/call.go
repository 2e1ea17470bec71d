package httpserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Call handles a request as if user had sent it to this broker. The path follows "/api/". The body is
// encoded as JSON, and the answer is decoded into result; both may be nil. Call also returns the HTTP
// status that stands for its error.
func (s *Server) Call(ctx context.Context, user, method, path string, body, result any) (status int, err error) {
	var content io.Reader = http.NoBody
	if body != nil {
		content = bytes.NewReader(marshal(body))
	}
	r, err := http.NewRequestWithContext(ctx, method, apiPrefix+path, content)
	if err != nil {
		return http.StatusBadRequest, err
	}
	id := s.internalUser(user)
	if user == users.Operator && s.findUser(user) == nil { // An older release allowed a real user to have that name.
		id = nil
	} else if users.IsOutsideOwner(user) {
		if id, err = s.asker(&question{User: user, Identity: []byte(user)}); err != nil {
			return http.StatusServiceUnavailable, err
		}
	}
	r = s.withViewer(r, id)
	a := &answer{header: make(http.Header)}
	s.asked.ServeHTTP(a, r)
	a.WriteHeader(http.StatusOK)
	if a.status >= http.StatusMultipleChoices {
		failure := struct{ Reason string }{http.StatusText(a.status)}
		_ = json.Unmarshal(a.body.Bytes(), &failure) // If the body has no reason, the status text is used.
		return a.status, errors.New(failure.Reason)
	}
	if result != nil {
		err = json.Unmarshal(a.body.Bytes(), result)
	}
	return a.status, err
}

// MoveBatch moves one batch of a move's messages. It handles the request as if user had sent it to
// this broker, so the queue's leader moves the batch with that user's present rights. MoveBatch also
// returns the HTTP status that stands for its error.
func (s *Server) MoveBatch(ctx context.Context, user, vhost string, batch apitypes.MoveRequest) (moved apitypes.Moved, status int, err error) {
	path := "queues/" + url.PathEscape(vhost) + "/" + url.PathEscape(batch.Queue) + "/messages/retry"
	status, err = s.Call(ctx, user, http.MethodPost, path, batch, &moved)
	return moved, status, err
}
