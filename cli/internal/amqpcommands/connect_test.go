package amqpcommands

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestAConnectionLimitIsNotReportedAsAWrongVhost(t *testing.T) {
	reply := &amqp091.Error{Code: amqp091.NotAllowed, Server: true, Reason: "NOT_ALLOWED - access to vhost '/' refused for user 'guest': connection limit (1) is reached"}
	if err := dialError("here:5672", amqp091.URI{Vhost: "/"}, reply); !strings.Contains(err.Error(), "refused another connection") {
		t.Errorf("got %v, want an error about the connection limit", err)
	}
}
