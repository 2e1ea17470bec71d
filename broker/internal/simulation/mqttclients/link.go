package mqttclients

import (
	"bufio"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// The versions, as CONNECT has them.
	v31, v311, v5 = 3, 4, 5
	// writeTime bounds a write, and the handshake of WebSocket.
	writeTime = 10 * time.Second
	// readAhead lets a broker go on writing while the client writes a large packet.
	readAhead = 256
)

type packet = mqtttest.Packet

// dialer opens the links of one actor. The actor must wait for their goroutines before it returns.
type dialer struct {
	*stage.Actor
	goroutines sync.WaitGroup
}

// link is one connection. One goroutine at a time may use it.
type link struct {
	socket  *stage.Socket
	stream  net.Conn // the socket, or WebSocket over it
	version uint64
	packets chan packet // closed when the connection has ended
	unsent  []byte
	stop    context.CancelFunc
}

func (d *dialer) dial(b stage.Broker, version uint64, web bool) (*link, error) {
	port := stage.MQTT
	if web {
		port = stage.WebMQTT
	}
	socket, err := d.DialAt(b, port)
	if err != nil {
		return nil, err
	}
	l := &link{socket: socket, stream: socket, version: version, packets: make(chan packet, readAhead)}
	if web {
		_ = socket.SetDeadline(time.Now().Add(writeTime))
		l.stream, err = mqtttest.Upgrade(socket, "/ws")
		_ = socket.SetDeadline(time.Time{})
	}
	if err != nil {
		d.noteEnd(err)
		socket.HangUp()
		return nil, err
	}
	ctx, stop := context.WithCancel(d.Context())
	l.stop = stop
	d.goroutines.Go(func() { d.noteEnd(l.read(ctx)) })
	return l, nil
}

func (d *dialer) noteEnd(err error) {
	if errors.Is(err, mqtttest.ErrMalformed) {
		d.Failf("%v", err)
	} else {
		d.Tell("reads the end of a connection: %v", err)
	}
}

func (l *link) read(ctx context.Context) error {
	defer close(l.packets)
	input := bufio.NewReader(l.stream)
	for {
		p, err := mqtttest.Read(input, l.version)
		if err != nil {
			return err
		}
		select {
		case l.packets <- p:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// send adds a packet to the next write.
func (l *link) send(p packet) { l.unsent = append(l.unsent, p.Encode(l.version)...) }

// flush writes the packets. A failure ends the connection, so it also closes l.packets.
func (l *link) flush() (isWritten bool) {
	if len(l.unsent) == 0 {
		return true
	}
	_ = l.socket.SetWriteDeadline(time.Now().Add(writeTime))
	_, err := l.stream.Write(l.unsent)
	l.unsent = nil
	if err != nil {
		_ = l.socket.Close()
	}
	return err == nil
}

// hangUp ends the connection without DISCONNECT.
func (l *link) hangUp() {
	l.stop()
	l.socket.HangUp()
}

// close ends the connection after the packets so far.
func (l *link) close() {
	l.flush()
	l.stop()
	_ = l.socket.Close()
}

// isCausedByAFault reports whether the manual explains a refusal of CONNECT, or a DISCONNECT, by a fault.
func isCausedByAFault(p packet) bool {
	const oldUnavailable = 3 // before version 5
	reasons := map[string][]mqtt.Reason{
		"CONNACK":    {oldUnavailable, mqtt.Unavailable, mqtt.BrokerError},
		"DISCONNECT": {mqtt.BrokerError, mqtt.ShuttingDown, mqtt.KeepAliveTimeout, mqtt.TakenOver, mqtt.QuotaExceeded},
	}
	return slices.Contains(reasons[p.Kind()], reasonOf(p))
}

func reasonOf(p packet) mqtt.Reason { return mqtt.Reason(p.Number("reason")) }
