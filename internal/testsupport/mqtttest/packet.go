// Package mqtttest has two MQTT clients that share no code with the broker's codec. A Client works packet
// by packet, over TCP, TLS or WebSocket. A Device keeps a persistent session across its connections, and a
// Fleet of devices keeps a ledger of their messages.
//
// Tests write a packet as its kind and its fields, with spaces between them:
//
//	c.Send("SUBSCRIBE id=1 filter=a/+:2")    // the number after the colon holds the options
//	c.Expect("SUBACK id=1 results=02")
//	c.Expect("PUBLISH topic=a/b payload=hello qos=2 dup=0 !expiry")    // "!" marks a field that must be absent
//
// A number that is left out is 0. The properties of a will begin with "will-", as its other fields do.
package mqtttest

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

var kinds = strings.Fields("RESERVED CONNECT CONNACK PUBLISH PUBACK PUBREC PUBREL PUBCOMP SUBSCRIBE SUBACK UNSUBSCRIBE UNSUBACK PINGREQ PINGRESP DISCONNECT AUTH")

// These sizes stand for the values that are no numbers of a fixed size.
const text, pair, variable = -1, -2, -3

type property struct {
	name string
	size int
}

var properties = map[byte]property{
	0x01: {"format", 1}, 0x02: {"expiry", 4}, 0x03: {"content-type", text}, 0x08: {"response", text}, 0x09: {"correlation", text},
	0x0b: {"subscription", variable}, 0x11: {"session-expiry", 4}, 0x12: {"assigned", text}, 0x15: {"method", text}, 0x18: {"delay", 4},
	0x1f: {"why", text}, 0x21: {"receive-maximum", 2}, 0x22: {"alias-maximum", 2}, 0x23: {"alias", 2}, 0x26: {"property", pair}, 0x27: {"maximum-size", 4},
	0x13: {"server-keep-alive", 2}, 0x24: {"maximum-qos", 1}, 0x2a: {"has-shared", 1}, // Only other brokers send these.
}

// Packet holds a packet's kind, and then its fields as name=value.
type Packet []string

// Parse splits the text of a packet.
func Parse(text string) Packet { return strings.Fields(text) }

func (p Packet) String() string { return fmt.Sprintf("%.200q", []string(p)) }

// Kind returns a name such as PUBLISH.
func (p Packet) Kind() string { return p[0] }

// All returns the values of the fields with the given name.
func (p Packet) All(name string) (values []string) {
	for _, field := range p {
		if has, value, _ := strings.Cut(field, "="); has == name {
			values = append(values, value)
		}
	}
	return values
}

// Get returns the value of the first field with the given name, or "".
func (p Packet) Get(name string) string { return append(p.All(name), "")[0] }

// Number is like Get, for a number.
func (p Packet) Number(name string) uint64 { return number(p.Get(name)) }

// Matches reports whether the packet has the kind and the fields of a text.
func (p Packet) Matches(text string) bool {
	isWrong := func(field string) bool {
		if name, isAbsent := strings.CutPrefix(field, "!"); isAbsent {
			return p.All(name) != nil
		}
		return !slices.Contains(p, field)
	}
	return !slices.ContainsFunc(Parse(text), isWrong)
}

func number(value string) uint64 {
	n, _ := strconv.ParseUint(value, 0, 64)
	return n
}

func appendNumber(dst []byte, n uint64, size int) []byte {
	return append(dst, binary.BigEndian.AppendUint64(nil, n)[8-size:]...)
}

func appendText(dst []byte, s string) []byte {
	return append(appendNumber(dst, uint64(len(s)), 2), s...)
}

func (p Packet) appendProperties(dst []byte, version uint64, prefix string) []byte {
	if version < 5 {
		return dst
	}
	var list []byte
	for _, field := range p {
		name, value, _ := strings.Cut(field, "=")
		for id, known := range properties {
			if name != prefix+known.name {
				continue
			}
			list = append(list, id)
			switch known.size {
			case text:
				list = appendText(list, value)
			case pair:
				key, value, _ := strings.Cut(value, ":")
				list = appendText(appendText(list, key), value)
			case variable:
				list = binary.AppendUvarint(list, number(value))
			default:
				list = appendNumber(list, number(value), known.size)
			}
		}
	}
	return append(binary.AppendUvarint(dst, uint64(len(list))), list...)
}

// Encode returns the bytes of a client's packet. The version is 3 for MQTT 3.1, 4 for 3.1.1, or 5.
func (p Packet) Encode(version uint64) []byte {
	var flags uint64
	var body []byte
	id := appendNumber(nil, p.Number("id"), 2)
	switch p.Kind() {
	case "CONNECT":
		body = p.connect(version)
	case "PUBLISH":
		flags, body = p.Number("dup")<<3|p.Number("qos")<<1|p.Number("retain"), appendText(nil, p.Get("topic"))
		if p.Number("qos") > 0 {
			body = append(body, id...)
		}
		body = append(p.appendProperties(body, version, ""), p.Get("payload")...)
	case "SUBSCRIBE", "UNSUBSCRIBE":
		flags, body = 2, p.appendProperties(id, version, "")
		for _, filter := range p.All("filter") {
			filter, options, _ := strings.Cut(filter, ":")
			body = appendText(body, filter)
			if p.Kind() == "SUBSCRIBE" {
				body = append(body, byte(number(options)))
			}
		}
	case "PUBREL":
		flags, body = 2, id
	case "PUBACK", "PUBREC", "PUBCOMP":
		body = id
	}
	if p.Get("reason") != "" {
		body = p.appendProperties(append(body, byte(p.Number("reason"))), version, "")
	}
	head := byte(slices.Index(kinds, p.Kind()))<<4 | byte(flags)
	return append(binary.AppendUvarint([]byte{head}, uint64(len(body))), body...)
}

func (p Packet) connect(version uint64) []byte {
	name, flags, rest := "MQTT", p.Number("clean")<<1, appendText(nil, p.Get("client"))
	if version == 3 {
		name = "MQIsdp"
	}
	if topic := p.Get("will-topic"); topic != "" {
		flags |= 4 | p.Number("will-qos")<<3 | p.Number("will-retain")<<5
		rest = appendText(appendText(p.appendProperties(rest, version, "will-"), topic), p.Get("will-payload"))
	}
	if user := p.Get("user"); user != "" {
		flags, rest = flags|0xc0, appendText(appendText(rest, user), p.Get("password"))
	}
	body := appendNumber(append(appendText(nil, name), byte(version|p.Number("bridge")<<7), byte(flags)), p.Number("keep-alive"), 2)
	return append(p.appendProperties(body, version, ""), rest...)
}

// ErrMalformed is returned for a packet that no broker may send.
var ErrMalformed = errors.New("the broker has sent a malformed packet")

// Read reads a broker's packet. It returns io.EOF only between two packets.
func Read(input *bufio.Reader, version uint64) (Packet, error) {
	head, err := input.ReadByte()
	if err != nil {
		return nil, err
	}
	size, err := binary.ReadUvarint(input)
	d := decoder{packet: Packet{kinds[head>>4]}, rest: make([]byte, size), version: version}
	if err == nil {
		_, err = io.ReadFull(input, d.rest)
	}
	if err != nil {
		return nil, fmt.Errorf("within %s: %w", d.packet.Kind(), err)
	}
	d.decode(head & 15)
	if d.failed || len(d.rest) > 0 {
		return nil, fmt.Errorf("%w: %v, and then %.20q", ErrMalformed, d.packet, d.rest)
	}
	return d.packet, nil
}

type decoder struct {
	packet  Packet
	rest    []byte
	version uint64
	failed  bool
}

func (d *decoder) add(name, format string, value any) {
	d.packet = append(d.packet, name+"="+fmt.Sprintf(format, value))
}

func (d *decoder) take(n int) (b []byte) {
	d.failed, n = d.failed || n > len(d.rest), min(n, len(d.rest))
	b, d.rest = d.rest[:n], d.rest[n:]
	return b
}

func (d *decoder) number(size int) (n uint64) {
	if size == variable {
		n, size = binary.Uvarint(d.rest)
		d.take(max(size, 1))
		return n
	}
	for _, b := range d.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (d *decoder) text() string { return string(d.take(int(d.number(2)))) }

func (d *decoder) properties() {
	if d.version < 5 {
		return
	}
	size := int(d.number(variable))
	for end := len(d.rest) - size; len(d.rest) > end && !d.failed; {
		switch p := properties[byte(d.number(1))]; p.size {
		case 0:
			d.failed = true
		case text:
			d.add(p.name, "%s", d.text())
		case pair:
			d.add(p.name, "%s", d.text()+":"+d.text())
		default:
			d.add(p.name, "%d", d.number(p.size))
		}
	}
}

func (d *decoder) decode(flags byte) {
	kind := d.packet.Kind()
	d.failed = kind != "PUBLISH" && flags != map[string]byte{"PUBREL": 2}[kind]
	switch kind {
	case "PUBLISH":
		d.add("topic", "%s", d.text())
		d.add("dup", "%d", flags>>3)
		d.add("retain", "%d", flags&1)
		d.add("qos", "%d", flags>>1&3)
		if flags&6 != 0 {
			d.add("id", "%d", d.number(2))
		}
		d.properties()
		d.add("payload", "%s", d.take(len(d.rest)))
	case "CONNACK":
		d.add("present", "%d", d.number(1))
		d.add("reason", "%#x", d.number(1))
		d.properties()
	case "SUBACK", "UNSUBACK":
		d.add("id", "%d", d.number(2))
		d.properties()
		d.add("results", "%x", d.take(len(d.rest)))
	case "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "DISCONNECT":
		if kind != "DISCONNECT" {
			d.add("id", "%d", d.number(2))
		}
		d.add("reason", "%#x", d.number(min(len(d.rest), int(d.version)/5)))
		if len(d.rest) > 0 {
			d.properties()
		}
	}
}
