package simulation

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// idleClient connects, and then only listens. So it notices nothing that its broker doesn't tell it.
type idleClient struct {
	name string
	port int
	// begin returns a function that waits for the client's end, and describes it.
	begin func(net.Conn) (awaitEnd func() string, err error)
	// retried is a part of that description, if the end is one after which libraries connect again.
	retried string
}

const closedAsForced = "closed with 320"

// inMemoryClients depend on a queue in their broker's memory.
func inMemoryClients() []idleClient {
	return []idleClient{
		{"an exclusive queue's consumer", stage.AMQP, idleAMQP(consumeNew(true)), closedAsForced},
		{"an auto-delete queue's consumer", stage.AMQP, idleAMQP(consumeNew(false)), closedAsForced},
		{"the owner of a queue without a consumer", stage.AMQP, idleAMQP(func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare("", false, false, true, false, nil)
			return err
		}), closedAsForced},
		{"a requester of direct replies", stage.AMQP, idleAMQP(consumeFrom("amq.rabbitmq.reply-to")), closedAsForced},
		{"a dynamic receiver of AMQP 1.0", stage.AMQP, idleAMQP10, "connection ended: amqp:connection:forced"},
		{"a subscriber of STOMP", stage.STOMP, idleSTOMP, "CONNECTION_FORCED"},
		{"a clean session of MQTT", stage.MQTT, idleMQTT, "disconnected as the broker's fault"},
	}
}

// openPatient connects with heartbeats that outlast each scene's pause.
func openPatient(socket net.Conn) (*amqp091.Connection, *amqp091.Channel, error) {
	dial := func(string, string) (net.Conn, error) { return socket, nil }
	connection, err := amqp091.DialConfig("amqp://guest:guest@simulated/", amqp091.Config{Dial: dial, Heartbeat: time.Minute})
	if err != nil {
		return nil, nil, err
	}
	channel, err := connection.Channel()
	return connection, channel, err
}

func consumeFrom(queue string) func(*amqp091.Channel) error {
	return func(ch *amqp091.Channel) error {
		_, err := ch.Consume(queue, "", true, false, false, false, nil)
		return err
	}
}

func consumeNew(exclusive bool) func(*amqp091.Channel) error {
	return func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclare("", false, !exclusive, exclusive, false, nil)
		if err != nil {
			return err
		}
		return consumeFrom(q.Name)(ch)
	}
}

func idleAMQP(prepare func(*amqp091.Channel) error) func(net.Conn) (func() string, error) {
	return func(socket net.Conn) (func() string, error) {
		connection, channel, err := openPatient(socket)
		if err != nil {
			return nil, err
		}
		closed := connection.NotifyClose(make(chan *amqp091.Error, 1))
		cancelled := channel.NotifyCancel(make(chan string, 1))
		return func() string {
			if _, isCancelled := <-cancelled; isCancelled {
				return "cancelled"
			}
			if e := <-closed; e != nil {
				return fmt.Sprintf("closed with %d: %s", e.Code, e.Reason)
			}
			return "closed by the client"
		}, prepare(channel)
	}
}

func idleAMQP10(socket net.Conn) (func() string, error) {
	ctx := context.Background()
	connection, err := amqp10.NewConn(ctx, socket, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	if err != nil {
		return nil, err
	}
	session, err := connection.NewSession(ctx, nil)
	if err != nil {
		return nil, err
	}
	receiver, err := session.NewReceiver(ctx, "", &amqp10.ReceiverOptions{DynamicAddress: true})
	return func() string {
		_, err := receiver.Receive(ctx, nil)
		if e, is := errors.AsType[*amqp10.ConnError](err); is && e.RemoteErr != nil {
			return "connection ended: " + string(e.RemoteErr.Condition)
		}
		return fmt.Sprint(err)
	}, err
}

func idleSTOMP(socket net.Conn) (func() string, error) {
	frames := bufio.NewReader(socket)
	for _, frame := range []string{
		"CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest", "SUBSCRIBE\nid:1\ndestination:/topic/news\nreceipt:1",
	} {
		_, _ = io.WriteString(socket, frame+"\n\n\x00") // A failed write shows in the answer.
		if answer, err := frames.ReadString(0); err != nil || strings.Contains(answer, "ERROR") {
			return nil, fmt.Errorf("the answer is %q, with the error %v", answer, err)
		}
	}
	return func() string {
		last, _ := io.ReadAll(frames) // Only the end of the socket returns.
		return strings.ToUpper(string(last))
	}, nil
}

func idleMQTT(socket net.Conn) (func() string, error) {
	const connect, subscribe, disconnect, brokerError, shuttingDown = 0x10, 0x82, 0xe0, 0x83, 0x8b
	packets := bufio.NewReader(socket)
	read := func() (kind byte, body []byte, err error) {
		kind, _ = packets.ReadByte() // The next read fails too.
		size, err := binary.ReadUvarint(packets)
		if err == nil {
			body = make([]byte, size)
			_, err = io.ReadFull(packets, body)
		}
		return kind, body, err
	}
	call := func(kind byte, body string) error {
		_, _ = socket.Write(append([]byte{kind, byte(len(body))}, body...)) // A failed write shows in the answer.
		_, _, err := read()
		return err
	}
	err := errors.Join(
		call(connect, "\x00\x04MQTT\x05\xc2\x00\x00\x00\x00\x00\x00\x05guest\x00\x05guest"),
		call(subscribe, "\x00\x01\x00\x00\x04news\x00"))
	return func() string {
		kind, body, err := read()
		if err == nil && kind == disconnect && len(body) > 0 && (body[0] == brokerError || body[0] == shuttingDown) {
			return "disconnected as the broker's fault"
		}
		return fmt.Sprintf("the packet %#x with %q, and the error %v", kind, body, err)
	}, err
}

// idleStream expects no Close, because some of that protocol's clients reconnect only without one.
func idleStream(socket net.Conn) (func() string, error) {
	call := func(answers int, key streamproto.Key, fields ...any) error {
		_, err := socket.Write(streamproto.AppendFrame(nil, key, fields...))
		for ; answers > 0 && err == nil; answers-- {
			var size uint32
			if err = binary.Read(socket, binary.BigEndian, &size); err == nil {
				_, err = io.CopyN(io.Discard, socket, int64(size))
			}
		}
		return err
	}
	err := errors.Join(
		call(1, streamproto.PeerProperties, uint32(1), map[string]string{}),
		call(2, streamproto.SASLAuthenticate, uint32(2), "PLAIN", streamtest.Plain("guest", "guest")),
		call(0, streamproto.Tune, uint32(1<<20), uint32(0)),
		call(1, streamproto.Open, uint32(3), "/"))
	return func() string {
		last, _ := io.ReadAll(socket) // Only the end of the socket returns.
		return fmt.Sprintf("ended after %d bytes", len(last))
	}, err
}

// listening is an idleClient that has begun.
type listening struct {
	idleClient
	end atomic.Pointer[string]
}

// listenAt starts clients at a broker. Their sockets close with the run.
func (r *run) listenAt(h *host, clients ...idleClient) (all []*listening, err error) {
	for _, c := range clients {
		socket, err := r.DialAt(h.Broker, c.port)
		if err != nil {
			return nil, err
		}
		awaitEnd, err := c.begin(socket.Conn)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		l := &listening{idleClient: c}
		r.background.Go(func() { l.end.Store(new(awaitEnd())) })
		all = append(all, l)
	}
	return all, nil
}

// checkSentAway demands that each client has ended in the way that libraries retry.
func checkSentAway(clients []*listening) (errs error) {
	for _, c := range clients {
		if end := c.end.Load(); end == nil {
			errs = errors.Join(errs, fmt.Errorf("%s has heard nothing, want %q", c.name, c.retried))
		} else if !strings.Contains(*end, c.retried) {
			errs = errors.Join(errs, fmt.Errorf("%s has ended with %q, want %q", c.name, *end, c.retried))
		}
	}
	return errs
}

// checkUndisturbed demands that no client has ended.
func checkUndisturbed(clients []*listening) (errs error) {
	for _, c := range clients {
		if end := c.end.Load(); end != nil {
			errs = errors.Join(errs, fmt.Errorf("%s has ended with %q, want it undisturbed", c.name, *end))
		}
	}
	return errs
}
