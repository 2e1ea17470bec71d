package mqttclients

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// mostFlights is Paho's default for the unfinished publishes of a client.
	mostFlights  = 20
	longestBurst = 5
)

// outbox publishes a client's messages, and repeats the unfinished ones on each new connection.
type outbox struct {
	*stage.Actor
	role role

	publisher    *ledger.Publisher // of the present connection
	flights      []*flight         // oldest first
	nextBurst    time.Time
	servedInCalm bool
}

// flight is a message whose exchange is not finished.
type flight struct {
	message  *ledger.Message
	id       string
	qos      int
	awaits   string // the kind of the broker's next packet
	repeated bool   // an earlier connection has sent the client's last packet too
	faults   int    // the faults before the first PUBLISH
	began    time.Time
	request  ledger.Request // the client's last packet
}

// mayHaveTimedOut reports whether an earlier connection's PUBLISH can have found no leader in time, or a
// broker that was partitioned. The broker then ends the connection without a nack, and may still store the later messages.
func (f *flight) mayHaveTimedOut() bool {
	return f.repeated && time.Since(f.began) >= stage.ShortestFailure
}

func (f *flight) send(l *link) {
	f.request = l.socket.Record.Asks()
	l.send(f.packet())
}

func (f *flight) packet() packet {
	if f.awaits == "PUBCOMP" {
		return packet{"PUBREL", "id=" + f.id}
	}
	p := packet{"PUBLISH", "id=" + f.id, fmt.Sprint("qos=", f.qos), "topic=" + topicOf(f.message.Route())}
	if f.repeated {
		p = append(p, "dup=1")
	}
	return append(p, "payload="+string(f.message.Body()))
}

// connected repeats the unfinished exchanges. A clean session gives up those of QoS 2, so every message
// of QoS 2 is stored at most once, and a subscriber may count on that.
func (o *outbox) connected(l *link) {
	o.publisher = o.Ledger.Publisher(o.Name)
	if !o.role.persistent {
		o.flights = slices.DeleteFunc(o.flights, func(f *flight) bool { return f.qos == 2 })
	}
	for _, f := range o.flights {
		switch f.awaits {
		case "PUBACK":
			f.message.SentAgain()
		case "PUBREC":
			o.Tell("repeats %v with QoS 2 and the id %s", f.message, f.id)
			f.message.Resumed()
			if o.Faults() > f.faults {
				o.Reach(publishRepeated)
			}
		default:
			o.Reach(releaseRepeated)
		}
		f.repeated = true
		f.send(l)
	}
}

func (o *outbox) publishDue(l *link) {
	if o.role.gap == 0 || !o.Working() || time.Now().Before(o.nextBurst) {
		return
	}
	o.nextBurst = time.Now().Add(o.Between(o.Gap(o.role.gap)))
	for range min(1+o.IntN(longestBurst), mostFlights-len(o.flights)) {
		o.publish(l, stage.Pick(o.Actor, []int{0, 1, 1, 1, 2, 2, 2, 2, 2, 2}))
	}
}

func (o *outbox) publish(l *link, qos int) {
	f := &flight{id: o.lowestFreeID(), qos: qos, awaits: [...]string{"", "PUBACK", "PUBREC"}[qos], faults: o.Faults()}
	f.began = time.Now()
	f.message = o.publisher.Send(stage.Pick(o.Actor, o.Routes), o.BodySize())
	o.Tell("publishes %v with QoS %d and the id %s", f.message, qos, f.id)
	if qos == 0 {
		f.message.Transient()
	} else {
		o.flights = append(o.flights, f)
	}
	f.send(l)
}

// lowestFreeID reuses ids at once, so that a broker which remembers a finished exchange loses a message.
func (o *outbox) lowestFreeID() string {
	for n := 1; ; n++ {
		id := strconv.Itoa(n)
		if !slices.ContainsFunc(o.flights, func(f *flight) bool { return f.id == id }) {
			return id
		}
	}
}

// handle takes a PUBACK, PUBREC or PUBCOMP. Each kind must keep the order of the client's packets.
func (o *outbox) handle(l *link, p packet) {
	i := slices.IndexFunc(o.flights, func(f *flight) bool { return f.awaits == p.Kind() })
	if i < 0 || o.flights[i].id != p.Get("id") {
		o.Failf("got %v, which does not answer the oldest packet that awaits one", p)
		return
	}
	f := o.flights[i]
	f.request.Answered()
	switch reason := reasonOf(p); {
	case f.awaits == "PUBCOMP":
		if reason != mqtt.Success && (reason != mqtt.UnknownID || !f.repeated) {
			o.Failf("got %v for %v", p, f.message)
		}
	case reason == mqtt.Success:
		if f.mayHaveTimedOut() {
			f.message.Refused()
		}
		f.message.Promised()
		o.servedInCalm = o.Phase() >= stage.Calm
	default:
		o.Failf("got %v for %v, but its route has queues, and none has a limit", p, f.message)
	}
	if f.awaits != "PUBREC" {
		o.flights = slices.Delete(o.flights, i, i+1)
		return
	}
	f.awaits = "PUBCOMP"
	f.repeated = false
	f.send(l)
}
