package exit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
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

func TestTheHintFollowsTheKindAndNotTheNames(t *testing.T) {
	const q = "queue 'q' in vhost '/'"
	for _, c := range []struct {
		code       int
		text, want string // an empty want stands for no hint
	}{
		{404, "no " + q, "mirrormq queue declare q"},
		{404, "no queue 'no exchange' in vhost '/'", "see mirrormq queue list"},
		{404, "no exchange 'e' in vhost '/'", "mirrormq exchange declare e --type"},
		{404, "no queue 'q ' in vhost '/'", `"q " `},
		{403, "read access to " + q + " refused for user 'u'", "mirrormq user permit u --vhost /"},
		{406, "inequivalent arg 'durable' for queue 'got longstr' in vhost '/': received 'true' but current is 'false'", "other properties"},
		{406, "invalid arg 'x-expires' for " + q + `: "expected integer, got longstr"`, "NAME:=5"},
		{406, "invalid arg 'x-expires' for queue 'got longstr' in vhost '/': {value_zero,0}", ""},
		{406, "invalid arg 'x-queue-type' for " + q + `: "unsupported queue type 'x'"`, "classic, quorum or stream"},
		{406, "invalid arg 'x-delivery-limit' for " + q + " of queue type rabbit_classic_queue", "add --type quorum"},
		{406, "unknown exchange type 'x'", "direct, fanout"},
		{406, "queue 'inequivalent arg' in vhost '/' not empty", ""},
		{540, "basic.get not supported by stream queues " + q, "--offset first"},
		{540, "queue.purge not supported by stream queues " + q, "--max-age"},
	} {
		hint := Classify(&amqp091.Error{Code: c.code, Reason: "NAME - " + c.text, Server: true}).Hint
		if !strings.Contains(hint, c.want) || (c.want == "" && hint != "") {
			t.Errorf("%s: the hint is %q, want %q", c.text, hint, c.want)
		}
	}
}
