package httpserver

import (
	"net/http/httptest"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestAMQPErrorsMapToHTTPStatuses(t *testing.T) {
	s := newServer(newFake())
	for _, c := range []struct {
		code   int
		reason string
		status int
		want   string
	}{
		{amqp.PreconditionFailed, "PRECONDITION_FAILED - inequivalent arg - 'x'", 400, `{"error":"bad_request","reason":"inequivalent arg - 'x'"}`},
		{amqp.CommandInvalid, "COMMAND_INVALID - unknown exchange type", 400, `{"error":"bad_request","reason":"unknown exchange type"}`},
		{amqp.NotFound, "NOT_FOUND - no queue", 404, `{"error":"Object Not Found","reason":"no queue"}`},
		{amqp.AccessRefused, "ACCESS_REFUSED - no", 401, `{"error":"not_authorised","reason":"no"}`},
		{amqp.InternalError, "INTERNAL_ERROR - no majority", 503, `{"error":"not_done","reason":"no majority"}`},
		{amqp.ConnectionForced, "bye", 503, `{"error":"not_done","reason":"bye"}`},
	} {
		w := httptest.NewRecorder()
		s.answerFailure(t.Context(), w, &amqp.Error{Code: c.code, Reason: c.reason})
		if got := body(w); w.Code != c.status || got != c.want {
			t.Errorf("%s: %d %s, want %d %s", c.reason, w.Code, got, c.status, c.want)
		}
	}
}
