package stompclients

import (
	"slices"
	"strings"
	"time"
)

// guest is a connection of a visit. Its methods take heads as package stomptest does.
type guest struct {
	*visit
	link    *link // nil only if the visit is over
	version string
	inbox   []frame // the MESSAGEs that came while the guest waited for an answer
}

// dial connects without a login.
func (v *visit) dial(web bool) *guest {
	g := &guest{visit: v}
	if v.isOver {
		return g
	}
	g.link = dial(v.Actor, v.home, web)
	if g.link == nil {
		v.interrupt("%s is away", v.home.Name)
	} else {
		v.links = append(v.links, g.link)
	}
	return g
}

func (v *visit) login() *guest { return v.loginWith("1.2", v.Chance(3)) }

func (v *visit) loginWith(version string, web bool) *guest {
	g := v.dial(web)
	g.version = version
	g.send(loginHead(version))
	g.expect("CONNECTED heart-beat:4000,4000 version:" + version)
	return g
}

func (g *guest) send(head string, body ...string) {
	if !g.isOver {
		g.link.send(g.fill(head), body...)
	}
}

// do sends a frame, and expects its receipt.
func (g *guest) do(head string, body ...string) {
	g.send(head+" receipt:done", body...)
	g.expect("RECEIPT receipt-id:done")
}

// refused sends a frame, and expects an ERROR with the given header message.
func (g *guest) refused(message, head string, body ...string) {
	g.send(head+" receipt:refused", body...)
	g.expectError(message, "receipt-id:refused")
}

// next returns the next frame. It keeps MESSAGEs for later, unless one is wanted.
func (g *guest) next(wantsMessage bool) frame {
	if wantsMessage && len(g.inbox) > 0 {
		f := g.inbox[0]
		g.inbox = g.inbox[1:]
		return f
	}
	for deadline := time.Now().Add(patience); !g.isOver; {
		f, arrived := g.link.next(deadline)
		switch {
		case !arrived:
			g.interrupt("no frame comes")
		case f.Command == "MESSAGE" && !wantsMessage:
			g.inbox = append(g.inbox, f)
		default:
			return f
		}
	}
	return frame{}
}

// expect returns the next frame, which must have the head's command and headers, and the body if one is given.
func (g *guest) expect(head string, body ...string) frame {
	want := strings.Fields(g.fill(head))
	f := g.next(want[0] == "MESSAGE")
	if f.Command != want[0] || !hasAll(f, want[1:]) || (len(body) > 0 && f.Body != body[0]) {
		g.wrong(f, head+" "+strings.Join(body, ""))
	}
	return f
}

func (g *guest) expectError(message string, headers ...string) {
	if f := g.next(false); f.Command != "ERROR" || f.Get("message") != message || !hasAll(f, headers) {
		g.wrong(f, "the ERROR "+message)
	}
}

func hasAll(f frame, headers []string) bool {
	return !slices.ContainsFunc(headers, func(h string) bool { return !slices.Contains(f.Headers, h) })
}

// wrong ends the visit. A fault may repeat a delivery, and end a queue in memory with its subscription.
func (g *guest) wrong(f frame, want string) {
	if g.isOver {
		return
	}
	isRepeatedOrLost := f.Get("redelivered") == "true" || f.Get("message") == cancelled
	if g.link.isCausedByAFault(f) || (isRepeatedOrLost && g.mayMeetFaults && g.Faults() > 0) {
		g.interrupt("got %v", f)
	}
	g.demand(false, "got %v, want %.300s", f, want)
}

// expectEnd expects the broker to close the connection.
func (g *guest) expectEnd() {
	if g.isOver {
		return
	}
	f, arrived := g.link.next(time.Now().Add(patience))
	g.demand(!arrived, "got %v, want the end of the connection", f)
	if !g.link.ended {
		g.interrupt("the connection stays open")
	}
}

// names returns the header with which an ACK or a NACK names the message.
func (g *guest) names(message frame) string { return ackHeader(g.version, message) }
