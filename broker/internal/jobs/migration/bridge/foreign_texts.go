package bridge

import (
	"regexp"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// queueIsDown matches RabbitMQ's reasons for a queue that exists but is down. They have the same reply
// code as a missing queue.
var queueIsDown = regexp.MustCompile(`^NOT_FOUND - (home node |failed to perform )` +
	`|(has crashed and failed to restart|stopped by supervisor|due to timeout)$`)

// meansMissingQueue reports whether a broker has refused a passive declare because it has no such queue.
func meansMissingQueue(refusal *amqp091.Error) bool {
	return refusal.Code == amqp091.NotFound && !queueIsDown.MatchString(refusal.Reason)
}
