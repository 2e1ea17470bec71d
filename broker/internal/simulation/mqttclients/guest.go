package mqttclients

import (
	"cmp"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// usualPatience is how long a guest waits for a packet. A greater patience ends with the next fault.
const usualPatience = 3 * time.Second

// guest is one connection of a visit. It works packet by packet, with the texts of package mqtttest.
type guest struct {
	*visit
	link     *link
	patience time.Duration
}

// way says how a guest connects. Its zero value is version 5 over TCP, at any broker.
type way struct {
	version uint64
	web     bool
	// atHome chooses the visit's first broker. The brokers' clocks differ, and a cut one has an old topology.
	atHome bool
}

// open connects without sending anything.
func (v *visit) open(w way) *guest {
	g := &guest{visit: v, patience: usualPatience}
	if v.isOver() {
		return g
	}
	b := stage.Pick(v.Actor, v.Brokers)
	if w.atHome && v.home != nil {
		b = *v.home
	}
	l, err := v.dial(b, cmp.Or(w.version, v5), w.web)
	if err != nil {
		v.interrupt("%v", err)
		return g
	}
	v.home = cmp.Or(v.home, &b)
	v.links = append(v.links, l)
	g.link = l
	return g
}

// connect is the usual way to connect.
func (v *visit) connect(fields string, want ...string) *guest {
	return v.open(way{}).login(fields, want...)
}

// login sends CONNECT, and expects a successful CONNACK with any further fields. The given keep-alive counts, if any.
func (g *guest) login(fields string, want ...string) *guest {
	g.send("CONNECT " + fields + " keep-alive=10")
	g.expect("CONNACK reason=0x0 " + strings.Join(want, " "))
	return g
}

// send sends packets in one write.
func (g *guest) send(texts ...string) {
	if g.isOver() {
		return
	}
	for _, text := range texts {
		g.Tell("sends to %s: %.200s", g.link.socket.Broker, g.fill(text))
		g.link.send(mqtttest.Parse(g.fill(text)))
	}
	if !g.link.flush() {
		g.interrupt("a write has failed")
	}
}

// next returns the next packet, or nil at the connection's end. A waiting broker sends PINGRESP without a request.
func (g *guest) next() packet {
	deadline := time.Now().Add(g.patience)
	for !g.isOver() {
		select {
		case p := <-g.link.packets:
			if p == nil || p.Kind() != "PINGRESP" {
				g.Tell("gets from %s: %v", g.link.socket.Broker, p)
				return p
			}
		case <-time.After(usualPatience):
			if !time.Now().Before(deadline) || g.Faults() != g.faults {
				g.interrupt("%s is silent", g.link.socket.Broker)
			}
		}
	}
	return nil
}

// expect returns the next packet, which must have the given kind and fields.
func (g *guest) expect(text string) packet {
	text = g.fill(text)
	switch p := g.next(); {
	case p.Matches(text):
		return p
	case p == nil, isCausedByAFault(p), p.Number("dup") == 1:
		g.interrupt("got %v, want %s", p, text)
	case reasonOf(p) == mqtt.NoSubscribers && g.Faults() > 0: // A clean session may have ended with its broker.
		g.interrupt("got %v, want %s", p, text)
	default:
		g.demand(false, "got %v, want %s", p, text)
	}
	return nil
}

// expectEnd expects a DISCONNECT with the given reason, unless that is "", and then the connection's end.
func (g *guest) expectEnd(reason string) {
	if reason != "" {
		g.expect("DISCONNECT reason=" + reason)
	}
	if p := g.next(); p != nil && isCausedByAFault(p) {
		g.interrupt("got %v, want the connection's end", p)
	} else {
		g.demand(p == nil, "got %v, want the connection's end", p)
	}
}

// subscribe subscribes to a filter of the form FILTER:OPTIONS, and expects no refusal.
func (g *guest) subscribe(filter string) *guest {
	g.send("SUBSCRIBE id=999 filter=" + filter)
	p := g.expect("SUBACK id=999")
	g.demand(strings.Trim(p.Get("results"), "012") == "", "got %v, want no refusal", p)
	return g
}

func (g *guest) unsubscribe(filter string) {
	g.send("UNSUBSCRIBE id=999 filter=" + filter)
	g.expect("UNSUBACK id=999 results=00")
}

// publish sends a message of QoS 1, and awaits its PUBACK. No message may arrive meanwhile.
func (g *guest) publish(fields string) {
	g.send("PUBLISH id=999 qos=1 " + fields)
	p := g.expect("PUBACK id=999")
	g.demand(reasonOf(p) < mqtt.Unspecified, "got %v, want no refusal", p)
}

// receive expects a message of QoS 0 or 1 with the given fields, and acknowledges it.
func (g *guest) receive(fields string) packet {
	p := g.expect("PUBLISH " + fields)
	if p.Number("qos") == 1 {
		g.send("PUBACK id=" + p.Get("id"))
	}
	return p
}

// disconnect ends the connection in order.
func (g *guest) disconnect() {
	g.send("DISCONNECT")
	g.expectEnd("")
}

// drop closes the socket without DISCONNECT.
func (g *guest) drop() {
	if !g.isOver() {
		g.link.close()
	}
}
