package pumps

import (
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Prepare turns another end's delivery into a message that a migration can publish at this end without a
// pump. The function address may change the message, like Pump.Rewrite. The result fits is false if the
// message's headers would make the broker close the connection.
func (e *End) Prepare(d *amqp091.Delivery, address func(*Outgoing)) (out Outgoing, fits bool) {
	out = outgoingOf(d)
	out.Headers = new(once).mark(out.Headers, stamp{})
	address(&out)
	if !e.Local && out.UserId != "" && out.UserId != e.User { // This cluster accepts any user_id from a migration.
		out.SetHeader("x-original-user-id", out.UserId)
		out.UserId = ""
	}
	frameMax := e.Connection.Config.FrameSize
	return out, d.Headers[wrappedHeader] != true && (frameMax == 0 || headerFrameSize(&out.Publishing) <= frameMax)
}

// Within runs f, and closes the connection if f takes longer than timeout.
func (e *End) Within(timeout time.Duration, f func() error) error { return e.Socket.within(timeout, f) }

// MaxHeld is the number of held bytes beyond which an End stops reading from its broker.
const MaxHeld = maxHeldBytes

// Hold adds to the bytes that count against MaxHeld. A negative size takes bytes off.
func (e *End) Hold(size int) { e.Socket.release(-size) }

// SizeOf returns about the bytes that a delivery takes in memory.
func SizeOf(d *amqp091.Delivery) int {
	out := outgoingOf(d)
	return len(d.Body) + headerFrameSize(&out.Publishing)
}
