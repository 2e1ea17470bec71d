package sizing

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func declare(t *testing.T, channel *amqp091.Channel, isDurable bool, names ...string) {
	var arguments amqp091.Table
	if isDurable {
		arguments = amqp091.Table{"x-queue-type": "quorum"}
	}
	for _, name := range names {
		_, err := channel.QueueDeclare(name, isDurable, false, !isDurable, false, arguments)
		testsupport.Must(t, err)
	}
}

// corked joins the library's writes while it holds. A system call for each message would make a long backlog take minutes.
type corked struct {
	net.Conn
	holds  atomic.Bool
	buffer *bufio.Writer
}

func (c *corked) Write(b []byte) (int, error) {
	n, err := c.buffer.Write(b)
	if err != nil || c.holds.Load() {
		return n, err
	}
	return n, c.buffer.Flush()
}

// publish returns once all messages are confirmed. Each body begins with its number.
func publish(t *testing.T, url string, count, size int, queueOf func(number int) string) {
	var socket corked
	connection, err := amqp091.DialConfig(url, amqp091.Config{Dial: func(network, address string) (_ net.Conn, err error) {
		socket.Conn, err = net.Dial(network, address)
		socket.buffer = bufio.NewWriterSize(socket.Conn, 64<<10)
		return &socket, err
	}})
	testsupport.Must(t, err)
	defer connection.Close()
	channel, err := connection.Channel()
	testsupport.Must(t, err)
	testsupport.Must(t, channel.Confirm(false))
	m := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, size)}
	window := min(2000, 4*mib/size)
	for number := 1; number <= count; number++ {
		waits := number%window == 0 || number == count
		socket.holds.Store(!waits)
		binary.BigEndian.PutUint64(m.Body, uint64(number))
		confirm, err := channel.PublishWithDeferredConfirm("", queueOf(number), false, false, m)
		if err != nil || (waits && !confirm.Wait()) {
			t.Fatalf("message %d was not confirmed (error: %v)", number, err)
		}
	}
}

// consume acks messages, and checks that their numbers ascend.
func consume(channel *amqp091.Channel, queue string, count int) error {
	if err := channel.Qos(1000, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
	var last uint64
	for left := count - 1; left >= 0 && err == nil; left-- {
		d, ok := <-deliveries
		if !ok || binary.BigEndian.Uint64(d.Body) <= last {
			return fmt.Errorf("%s: no later message follows number %d, but %d are missing", queue, last, left+1)
		}
		last = binary.BigEndian.Uint64(d.Body)
		if left%100 == 0 {
			err = d.Ack(true)
		}
	}
	return err
}
