package httpserver

import (
	"net/http/httptest"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestAMQPErrorsMapToHTTPStatuses(t *testing.T) {
	for _, c := range []struct {
		code   uint16
		reason string
		status int
		want   string
	}{
		{amqp.CodePreconditionFailed, "PRECONDITION_FAILED - inequivalent arg - 'x'", 400, `{"error":"bad_request","reason":"inequivalent arg - 'x'"}`},
		{amqp.CodeCommandInvalid, "COMMAND_INVALID - unknown exchange type", 400, `{"error":"bad_request","reason":"unknown exchange type"}`},
		{amqp.CodeNotFound, "NOT_FOUND - no queue", 404, `{"error":"Object Not Found","reason":"no queue"}`},
		{amqp.CodeAccessRefused, "ACCESS_REFUSED - no", 401, `{"error":"not_authorised","reason":"no"}`},
		{amqp.CodeInternalError, "INTERNAL_ERROR - no majority", 503, `{"error":"not_done","reason":"no majority"}`},
		{amqp.CodeConnectionForced, "bye", 503, `{"error":"not_done","reason":"bye"}`},
	} {
		w := httptest.NewRecorder()
		answerRefusal(w, &amqp.Error{Code: c.code, Text: c.reason})
		if got := body(w); w.Code != c.status || got != c.want {
			t.Errorf("%s: %d %s, want %d %s", c.reason, w.Code, got, c.status, c.want)
		}
	}
}
