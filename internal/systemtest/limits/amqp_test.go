package limits

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// rawConnection writes raw frames, for sequences that no client library sends.
type rawConnection struct {
	net.Conn
	// This channel receives the broker's connection.close, or nil if the socket closes without one.
	closed chan *wire.ConnectionClose
	// If this flag is set, the client stops reading once its channels are open.
	deaf bool
}

// raw returns a rawConnection that has logged in and opened the given number of channels.
func raw(b *broker, channels uint16) (*rawConnection, error) { return rawThat(b, channels, false) }

// rawThat is like raw, but sends the given methods on channel 1 before it opens the other channels.
func rawThat(b *broker, channels uint16, deaf bool, methods ...wire.Method) (*rawConnection, error) {
	socket, err := net.Dial("tcp", b.amqp)
	if err != nil {
		return nil, err
	}
	hello := []byte(wire.ProtocolHeader)
	hello = wire.AppendMethod(hello, 0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US"})
	hello = wire.AppendMethod(hello, 0, &wire.ConnectionTuneOk{ChannelMax: 2047, FrameMax: 131072})
	hello = wire.AppendMethod(hello, 0, &wire.ConnectionOpen{VirtualHost: "/"})
	for i := range channels {
		hello = wire.AppendMethod(hello, i+1, &wire.ChannelOpen{})
		for _, m := range methods {
			hello = wire.AppendMethod(hello, 1, m)
		}
		methods = nil
	}
	if _, err := socket.Write(hello); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	c := &rawConnection{socket, make(chan *wire.ConnectionClose, 1), deaf}
	opened := make(chan struct{})
	go c.read(channels, opened)
	select {
	case <-opened:
		return c, nil
	case why := <-c.closed:
		return nil, errors.Join(fmt.Errorf("the broker closed the connection during setup: %v", why), socket.Close())
	}
}

// read reads frames until the connection ends, and signals when the last channel is open.
func (c *rawConnection) read(channels uint16, opened chan<- struct{}) {
	defer close(c.closed)
	reader := wire.NewReader(c.Conn, 0)
	for {
		frame, err := reader.Next()
		if err != nil {
			return
		}
		if frame.Type != wire.FrameMethod {
			continue
		}
		id, arguments, err := wire.CutMethod(frame.Payload)
		switch {
		case err != nil:
			return
		case id == wire.IDChannelOpenOk && frame.Channel == channels:
			close(opened)
			if c.deaf {
				return
			}
		case id == wire.IDConnectionClose:
			why := &wire.ConnectionClose{}
			if why.Parse(arguments) == nil {
				c.closed <- why
			}
			return
		}
	}
}

// wasRefused returns an error unless the broker closes the connection for using too many resources.
func (c *rawConnection) wasRefused(ctx context.Context) error {
	select {
	case why := <-c.closed:
		if why == nil || why.ReplyCode != wire.CodeResourceError {
			return fmt.Errorf("the broker closed the connection with %+v, want a resource error", why)
		}
		return nil
	case <-time.After(10 * time.Second):
		return errors.New("the broker did not close the connection")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// unfinishedHeaders sends content headers of 130 kB without their bodies.
func unfinishedHeaders(ctx context.Context, b *broker) error {
	const channels = 1600
	c, err := raw(b, channels)
	if err != nil {
		return err
	}
	defer c.Close()
	p := wire.Properties{Headers: wire.Table{"note": strings.Repeat("n", 130_000)}}
	properties := p.Append(nil)
	for i := range uint16(channels) {
		content := wire.AppendPublish(nil, i+1, nil, []byte("metered0"), false)
		if _, err := c.Write(wire.AppendHeader(content, i+1, 1, properties)); err != nil {
			break // The broker's connection.close has the reason.
		}
	}
	return c.wasRefused(ctx)
}

// unreadReturns publishes unroutable mandatory messages, and reads none of the returned messages.
func unreadReturns(ctx context.Context, b *broker) error {
	message := wire.AppendPublish(nil, 1, nil, []byte("nowhere"), true)
	message = wire.AppendContent(message, 1, 131072, (&wire.Properties{}).Append(nil), make([]byte, 100_000))
	return inParallel(size(300, 100), func(int) error {
		c, err := rawThat(b, 1, true)
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.SetWriteDeadline(time.Now().Add(5 * time.Second)); err != nil {
			return err
		}
		for range 200 {
			if _, err := c.Write(message); err != nil {
				break // The broker has stopped reading or closed the connection.
			}
		}
		return base.Sleep(ctx, time.Second)
	})
}

// unfinishedBodies sends only half of each 16 MiB body, while other clients publish whole bodies.
func unfinishedBodies(ctx context.Context, b *broker) error {
	const channels = 20
	c, err := raw(b, channels)
	if err != nil {
		return err
	}
	defer c.Close()
	go func() {
		half := make([]byte, 8<<20)
		for i := range uint16(channels) {
			content := wire.AppendPublish(nil, i+1, nil, []byte("metered0"), false)
			content = wire.AppendHeader(content, i+1, 16<<20, (&wire.Properties{}).Append(nil))
			if _, err := c.Write(wire.AppendBody(content, i+1, 131072, half)); err != nil {
				return // The broker has stopped reading or closed the connection.
			}
		}
	}()
	_ = base.Sleep(ctx, time.Second)
	for range size(8, 2) {
		if err := publishWhole(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// publishWhole publishes a message of 16 MiB, and then purges its queue.
func publishWhole(ctx context.Context, b *broker) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	if err := publishOne(ctx, channel, "", "metered1", make([]byte, 16<<20)); err != nil {
		return fmt.Errorf("a complete message was not confirmed: %w", err)
	}
	_, err = channel.QueuePurge("metered1", false)
	return err
}

// wideTransaction publishes messages that each reach 1,000 queues, in a transaction that is too
// large to commit.
func wideTransaction(ctx context.Context, b *broker) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	if err := channel.Tx(); err != nil {
		return err
	}
	for range size(60_000, 10_000) {
		if err := channel.PublishWithContext(ctx, wideExchange, "", false, false, amqp091.Publishing{}); err != nil {
			break // The commit reports the reason.
		}
	}
	if err := channel.TxCommit(); err == nil {
		return errors.New("the broker committed a transaction of 10 million enqueues, want a refusal")
	}
	return nil
}

// wideExchange is a fanout exchange. It is bound to the queues that TestCases declares at its start.
const wideExchange = "wide"

// declareFanout binds a range of numbered queues to a fanout exchange.
func declareFanout(b *broker, exchange string, from, to int) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	if err := channel.ExchangeDeclare(exchange, "fanout", true, false, false, false, nil); err != nil {
		return err
	}
	return inParallel(20, func(i int) error {
		channel, err := connection.Channel()
		for q := from + i; q < to && err == nil; q += 20 {
			err = channel.QueueBind(fmt.Sprint("metered", q), "", exchange, false, nil)
		}
		return err
	})
}
