package exit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestExitCodesOfErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		code int
	}{
		{errors.New("x"), Failure},
		{Usagef("x"), Usage},
		{fmt.Errorf("around: %w", Errorf(Empty, "", "x")), Empty},
		{&amqp091.Error{Code: 404, Reason: "NOT_FOUND - no queue 'q' in vhost '/'", Server: true}, NotFound},
		{&amqp091.Error{Code: 403, Reason: "ACCESS_REFUSED", Server: true}, Refused},
		{&amqp091.Error{Code: 405, Reason: "RESOURCE_LOCKED", Server: true}, Refused},
		{&amqp091.Error{Code: 406, Reason: "PRECONDITION_FAILED", Server: true}, Refused},
		{&amqp091.Error{Code: 530, Reason: "NOT_ALLOWED", Server: true}, Refused},
		{&amqp091.Error{Code: 320, Reason: "CONNECTION_FORCED", Server: true}, Connect},
		{amqp091.ErrClosed, Connect},
		{&net.OpError{Op: "read", Err: errors.New("reset")}, Connect},
		{io.EOF, Connect},
		{context.Canceled, Interrupted},
		{context.DeadlineExceeded, Timeout},
	} {
		if got := Classify(c.err); got.Code != c.code || got.Error() == "" {
			t.Errorf("%v: code %d, want %d", c.err, got.Code, c.code)
		}
	}
}
