package mqtttest

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// ErrBroken is returned if the broker has broken a rule of a persistent session.
var ErrBroken = errors.New("the broker has broken the session")

// Device is the client of a persistent session. It keeps its unfinished exchanges across its connections, as
// section 4.4 of the standard demands. It is safe for concurrent use, and calls one callback at a time.
type Device struct {
	Version uint64
	Connect string // the fields of CONNECT
	Filters string // the fields of SUBSCRIBE
	// Patience is the silence after which the device sends PINGREQ. After twice that, it gives the connection up.
	Patience time.Duration
	// AtRelease delivers a message of QoS 2 at PUBREL. Otherwise the device delivers it at the first PUBLISH.
	AtRelease bool
	// Deliver gets each message that arrives. Acknowledged gets each own message at its PUBACK or PUBREC.
	Deliver, Acknowledged func(Packet)

	mu struct {
		sync.Mutex
		socket     net.Conn // nil unless the broker has accepted a connection
		subscribed bool
		sent       []Packet          // the PUBLISH or PUBREL packets that await their answers, oldest first
		held       map[string]Packet // the messages that await their PUBREL, by packet id
	}
}

// State reports whether the device has got its SUBACK, and how many exchanges it has not finished.
func (d *Device) State() (subscribed bool, unfinished int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.subscribed, len(d.mu.sent) + len(d.mu.held)
}

// Publish sends a message of QoS 1 or 2, now or after the next CONNACK. It takes the lowest free packet id,
// so that a broker which remembers a finished exchange loses the message.
func (d *Device) Publish(fields string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := 1
	for d.find(strconv.Itoa(id)) >= 0 {
		id++
	}
	p := Parse(fmt.Sprintf("PUBLISH id=%d %s", id, fields))
	d.send(p)
	d.mu.sent = append(d.mu.sent, append(p, "dup=1"))
}

// find returns the place of a sent packet, or -1. REQUIRES: mu held; so does send.
func (d *Device) find(id string) int {
	return slices.IndexFunc(d.mu.sent, func(p Packet) bool { return p.Get("id") == id })
}

func (d *Device) send(p Packet) {
	if socket := d.mu.socket; socket != nil {
		socket.SetWriteDeadline(time.Now().Add(d.Patience))
		if _, err := socket.Write(p.Encode(d.Version)); err != nil {
			socket.Close() // Serve reports the end.
		}
	}
}

// Serve runs one connection, closes its socket, and returns why it has ended.
func (d *Device) Serve(socket net.Conn) error {
	defer func() {
		socket.Close()
		d.mu.Lock()
		defer d.mu.Unlock()
		d.mu.socket = nil
	}()
	_, err := socket.Write(Parse("CONNECT " + d.Connect).Encode(d.Version))
	for input := bufio.NewReader(socket); err == nil; {
		socket.SetReadDeadline(time.Now().Add(d.Patience))
		if _, err := input.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
			_ = d.handle(socket, Packet{"silence"}) // It can't fail.
		}
		socket.SetReadDeadline(time.Now().Add(d.Patience))
		var p Packet
		if p, err = Read(input, d.Version); err == nil {
			err = d.handle(socket, p)
		}
	}
	return err
}

func (d *Device) handle(socket net.Conn, p Packet) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := p.Get("id")
	switch p.Kind() {
	case "silence":
		d.send(Packet{"PINGREQ"})
	case "CONNACK":
		return d.resume(socket, p)
	case "SUBACK":
		d.mu.subscribed = strings.Trim(p.Get("results"), "012") == ""
	case "PUBLISH":
		return d.receive(p)
	case "PUBREL":
		if m := d.mu.held[id]; m != nil && d.AtRelease {
			d.Deliver(m)
		}
		delete(d.mu.held, id)
		d.send(Packet{"PUBCOMP", "id=" + id})
	case "PUBACK", "PUBREC", "PUBCOMP":
		return d.answered(p)
	case "DISCONNECT":
		return fmt.Errorf("got %v", p)
	}
	return nil
}

func (d *Device) resume(socket net.Conn, p Packet) error {
	switch {
	case p.Number("reason") != 0:
		return fmt.Errorf("got %v", p)
	case p.Number("present") == 0 && d.mu.subscribed:
		return fmt.Errorf("%w: got %v, want a session that is present", ErrBroken, p)
	}
	d.mu.socket = socket
	if !d.mu.subscribed {
		d.send(Parse("SUBSCRIBE id=65535 " + d.Filters))
	}
	for _, p := range d.mu.sent {
		d.send(p)
	}
	return nil
}

func (d *Device) receive(p Packet) error {
	id, qos := p.Get("id"), p.Number("qos")
	first := d.mu.held[id]
	if first != nil && first.Get("payload") != p.Get("payload") {
		return fmt.Errorf("%w: got %v, while %v awaits its PUBREL", ErrBroken, p, first)
	}
	if qos < 2 || (first == nil && !d.AtRelease) {
		d.Deliver(p)
	}
	switch qos {
	case 1:
		d.send(Packet{"PUBACK", "id=" + id})
	case 2:
		if d.mu.held == nil {
			d.mu.held = map[string]Packet{}
		}
		d.mu.held[id] = p
		d.send(Packet{"PUBREC", "id=" + id})
	}
	return nil
}

func (d *Device) answered(p Packet) error {
	i := d.find(p.Get("id"))
	if i < 0 || p.Kind() != [...]string{"PUBCOMP", "PUBACK", "PUBREC"}[d.mu.sent[i].Number("qos")] {
		return fmt.Errorf("%w: got %v, which answers none of %v", ErrBroken, p, d.mu.sent)
	}
	m := d.mu.sent[i]
	d.mu.sent = slices.Delete(d.mu.sent, i, i+1)
	if p.Kind() == "PUBCOMP" || p.Number("reason") >= 0x80 {
		return nil
	}
	d.Acknowledged(m)
	if p.Kind() == "PUBREC" {
		release := Packet{"PUBREL", "id=" + p.Get("id")}
		d.mu.sent = append(d.mu.sent, release)
		d.send(release)
	}
	return nil
}
