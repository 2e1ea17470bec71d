package amqp091server

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// After a consumer timeout, RabbitMQ closes the channel, and libraries disagree on whether that is better than basic.cancel:
//
//   - py-amqp raises an error at the cancel, after which Celery connects again. Celery exits after a close with 406.
//   - aiormq, which is below aio-pika, FastStream and kiwipy, announces consumer_cancel_notify, but tells nobody of
//     a cancel. Those libraries restore their consumers after a close.
//
// So the cancel comes first, and the close only if the client then sends nothing on the channel. aiormq gets the close
// at once, because the late ack of its slow job would pass for an answer.

// ignoresCancels reports whether a client never tells its program of basic.cancel.
func ignoresCancels(properties amqp.Table, can capabilities) bool {
	return !can.cancelNotify || properties["product"] == "aiormq"
}

// WatchCancel implements messaging.CancelWatcher. After the loss of a queue, a client that hears of the cancel keeps
// its channel, as it does in RabbitMQ.
func (s sink) WatchCancel(why *amqp.Error, timedOut bool) {
	c := s.ch.conn
	switch {
	case c.session.ignoresCancels:
		s.ch.answer.Forgo(why)
		c.callCloseDeaf()
	case timedOut:
		s.ch.answer.Expect(c.Connection, why, c.callCloseDeaf)
	}
}

// callCloseDeaf makes the reader call closeDeaf. Safe from any goroutine.
func (c *connection) callCloseDeaf() {
	c.hasDeaf.Store(true)
	c.socket.Interrupt()
}

// closeDeaf closes the channels whose clients have overlooked a cancel. The reader calls it after each interrupt.
func (c *connection) closeDeaf() {
	if !c.hasDeaf.Swap(false) || c.State() != messaging.Running {
		return
	}
	for _, ch := range base.InKeyOrder(c.channels) {
		if why := ch.answer.Missing(); why != nil && ch.IsOpen() {
			ch.Await()
			c.Flush()
			ch.Fail(why)
		}
	}
}
