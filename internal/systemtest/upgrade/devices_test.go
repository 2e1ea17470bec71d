package upgrade

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Sessions, wills and retained messages of MQTT expire by the real time, not by the clock that the reader
// gives to its brokers. So each of them lasts either for seconds or for at least a century.
const (
	sessionLimit = "mqtt.max_session_expiry_interval_seconds"
	briefExpiry  = 10
	longExpiry   = century / 1000
)

// devices describes the state of MQTT. Packets are written as in package mqtttest.
type devices struct {
	// Sessions lists the persistent sessions, in the order in which they reconnect.
	Sessions []*session `json:"sessions"`
	// Retained holds the retained messages, and Absent the topics that have none.
	Retained []string `json:"retained"`
	Absent   []string `json:"absent"`
	// Wills holds, by client id, the retained wills that wait for the end of their sessions.
	Wills map[string]string `json:"wills"`
	// Brief lists the names of sessions that have expired. Each has left a retained will in the topic
	// NAME/will, and the retained message in NAME/retained has expired too.
	Brief []string `json:"brief"`
	// Orphans lists the sessions with a waiting will whose user is deleted.
	Orphans []string `json:"orphans,omitempty"`
	// Departure is why the clients of those sessions have left.
	Departure string `json:"departure,omitempty"`
	// Restored lists the vhosts that a backup has restored, each with a session of the same name.
	Restored []string `json:"restored,omitempty"`
	// SwappedDots is set if the cluster has stored the setting swappedDots.
	SwappedDots bool `json:"swapped_dots,omitempty"`
}

// session is a persistent session whose client is away.
type session struct {
	Client  string `json:"client"`
	Version uint64 `json:"version"`
	Expiry  uint32 `json:"expiry"`
	// Waiting holds the messages that the client must get, in their order.
	Waiting []string `json:"waiting"`
	// Released holds the packet ids whose PUBREL the client has not answered.
	Released []string `json:"released,omitempty"`
	// Unreleased is the client's own message of QoS 2, which has got its PUBREC.
	Unreleased string `json:"unreleased,omitempty"`
	// Probe is a message that the session's subscriptions match. It arrives with the fields Probed.
	Probe  string `json:"probe,omitempty"`
	Probed string `json:"probed,omitempty"`
}

func (s *session) connect(t *testing.T, address, fields string, want ...string) *mqtttest.Client {
	t.Helper()
	c := mqtttest.Dial(t, address, s.Version)
	packet := mqtttest.Parse(fmt.Sprintf("CONNECT session-expiry=%d %s", s.Expiry, fields))
	packet = append(packet, "client="+s.Client) // Parse would split an id with a line break.
	_, err := c.Socket.Write(packet.Encode(s.Version))
	must(t, err)
	c.Expect("CONNACK reason=0x0 " + strings.Join(want, " "))
	return c
}

func connectClean(t *testing.T, address string) *mqtttest.Client {
	t.Helper()
	return mqtttest.Dial(t, address, 5).Connect("clean=1")
}

func (w *writer) mqttAddress() string {
	w.turn++
	return w.brokers.Brokers[w.running[w.turn%len(w.running)]].Config.MQTTAddress()
}

// session begins a persistent session.
func (w *writer) session(client string, version uint64, expiry uint32) (*session, *mqtttest.Client) {
	w.t.Helper()
	s := &session{Client: client, Version: version, Expiry: expiry}
	w.manifest.Devices.Sessions = append(w.manifest.Devices.Sessions, s)
	return s, s.connect(w.t, w.mqttAddress(), "", "present=0")
}

// mqttProperties are all properties that a message keeps, except for its expiry.
const mqttProperties = " format=1 content-type=text/plain response=an/answer correlation=17 property=colour:red property=colour:blue"

// sessions leaves persistent sessions with waiting messages. A backup has no state of QoS 2.
func (w *writer) sessions(life string) {
	publisher := connectClean(w.t, w.mqttAddress())
	send := func(to *session, fields, arrives string) {
		publisher.Publish(fields)
		to.Waiting = append(to.Waiting, arrives)
	}
	sender, sending := w.session(life+"-sender", 5, math.MaxUint32)
	receiver, c := w.session(life+"-receiver", 5, longExpiry)
	topic := "topic=" + life + "/in/a"
	receiver.Probe, receiver.Probed = topic+" qos=2 payload=probe", topic+" qos=2 payload=probe subscription=5"
	c.Send("SUBSCRIBE id=1 subscription=5 filter=" + life + "/in/+:2")
	c.Expect("SUBACK results=02")
	if !w.manifest.Backup {
		publisher.Publish(topic + " qos=2 payload=received")
		id := c.Expect("PUBLISH payload=received").Get("id")
		c.Send("PUBREC id=" + id)
		c.Expect("PUBREL id=" + id)
		publisher.Publish(topic + " qos=2 payload=unanswered")
		receiver.Released = []string{id}
		receiver.Waiting = []string{topic + " qos=2 payload=unanswered dup=1 id=" + c.Expect("PUBLISH payload=unanswered").Get("id")}
	}
	c.Disconnect()
	for _, fields := range []string{" qos=1 payload=one" + mqttProperties, " qos=2 payload=two", " qos=1 payload=three"} {
		send(receiver, topic+fields, topic+fields+" subscription=5")
	}
	if !w.manifest.Backup {
		sender.Unreleased = topic + " qos=2 payload=unreleased"
		sending.Send("PUBLISH id=7 " + sender.Unreleased)
		sending.Expect("PUBREC id=7 reason=0x0")
		receiver.Waiting = append(receiver.Waiting, sender.Unreleased)
	}
	sending.Disconnect()
	w.move(&queue{name: "mqtt-subscription-" + receiver.Client + "qos1"}) // The queue takes its record of that message along.

	for _, one := range []struct {
		name, filter, qos string
		version           uint64
	}{
		{"plain", life + "/plain/#:0", "0", 4},
		{"member", "$share/" + life + "-member/" + life + "/member/#:1", "1", 5}, // The group has its member's name.
	} {
		s, c := w.session(life+"-"+one.name, one.version, math.MaxUint32)
		c.Subscribe(one.filter).Disconnect()
		fields := "topic=" + life + "/" + one.name + "/a payload=" + one.name
		s.Probe, s.Probed = fields+"-probe qos=1", fields+"-probe qos="+one.qos
		send(s, fields+" qos=1", fields+" qos="+one.qos)
	}
	publisher.Disconnect()
}

// retained leaves retained messages of each QoS, one that was replaced, and one that was deleted.
func (w *writer) retained(life string) {
	d, c := &w.manifest.Devices, connectClean(w.t, w.mqttAddress())
	topic := "retain=1 topic=" + life + "/retained/"
	for _, fields := range []string{"replaced qos=1 payload=old", "deleted qos=1 payload=old", "deleted qos=1"} {
		c.Publish(topic + fields)
	}
	d.Absent = append(d.Absent, life+"/retained/deleted")
	for _, fields := range []string{"zero qos=0 payload=zero", "replaced qos=1 payload=new", "a.dot qos=2 payload=all" + mqttProperties} {
		c.Publish(fmt.Sprint(topic, fields, " expiry=", longExpiry))
		d.Retained = append(d.Retained, topic+fields)
	}
	c.Disconnect()
}

// wills leaves a will that waits for a century, the will of a client that stays until its broker exits,
// and a brief session.
func (w *writer) wills(life string) {
	d := &w.manifest.Devices
	will := func(client string, expiry, delay uint32) (*mqtttest.Client, string) {
		s := session{Client: client, Version: 5, Expiry: expiry}
		fields := fmt.Sprintf("will-retain=1 will-qos=1 will-topic=%s/will will-payload=gone will-delay=%d will-property=of:will", client, delay)
		return s.connect(w.t, w.brokers.Brokers[w.running[0]].Config.MQTTAddress(), fields), willOf(client)
	}
	leave := func(c *mqtttest.Client) {
		c.Send("DISCONNECT reason=4") // This reason keeps the will.
		c.ExpectEnd()
	}
	c, message := will(life+"-delayed", math.MaxUint32, longExpiry)
	leave(c)
	if d.Wills == nil {
		d.Wills = make(map[string]string)
	}
	d.Wills[life+"-delayed"] = message

	_, message = will(life+"-connected", 0, 0)
	d.Retained = append(d.Retained, message)

	brief := life + "-brief"
	c, _ = will(brief, briefExpiry, briefExpiry)
	c.Subscribe(brief + "/in:1").Publish(fmt.Sprintf("retain=1 qos=1 topic=%s/retained payload=brief expiry=%d", brief, briefExpiry))
	leave(c)
	d.Brief = append(d.Brief, brief)
}

// willOf returns the message that writer.wills gives to a client as its will.
func willOf(client string) string {
	return "retain=1 qos=1 topic=" + client + "/will payload=gone property=of:will"
}

// expectRetained subscribes to a message's topic, and expects the message. A will may come only later.
func expectRetained(t *testing.T, address, message string) {
	t.Helper()
	c := connectClean(t, address)
	defer c.Socket.Close()
	c.Subscribe(mqtttest.Parse(message).Get("topic") + ":10") // QoS 2, and "retain as published"
	c.Expect("PUBLISH " + message)
}

// expectNoRetained subscribes to a topic, and expects that a new message is the first to arrive.
func expectNoRetained(t *testing.T, address, topic string) {
	t.Helper()
	c := connectClean(t, address).Subscribe(topic + ":0")
	defer c.Socket.Close()
	c.Send("PUBLISH payload=new topic=" + topic)
	c.Expect("PUBLISH payload=new")
}

// compareRetained compares the retained messages at every broker.
func (r *reader) compareRetained() {
	r.t.Helper()
	d := &r.manifest.Devices
	for _, address := range r.mqtt {
		for _, message := range d.Retained {
			expectRetained(r.t, address, message)
		}
		for _, topic := range d.Absent {
			expectNoRetained(r.t, address, topic)
		}
		for client := range d.Wills {
			expectNoRetained(r.t, address, client+"/will")
		}
	}
}

// awaitExpiries checks that the brief sessions end.
func (r *reader) awaitExpiries() {
	r.t.Helper()
	if time.Now().Before(r.manifest.Ended) {
		r.t.Log("this machine's clock is behind that of the data set, so no session of MQTT expires")
		return
	}
	for _, client := range r.manifest.Devices.Brief {
		expectRetained(r.t, r.mqtt[0], willOf(client))
		wait.For(r.t, "the end of the session "+client, func() bool { return len(queuesOf(r.t, r.http[0], client)) == 0 })
		expectNoRetained(r.t, r.mqtt[0], client+"/retained")
		(&session{Client: client, Version: 5}).connect(r.t, r.mqtt[0], "", "present=0").Disconnect()
	}
}

var hashedName = regexp.MustCompile(`qos[01]-[0-9a-f]+$`)

// queuesOf returns the names of a session's queues. Those of an id with a line break have a hash after their QoS.
func queuesOf(t *testing.T, api, client string) (names []string) {
	t.Helper()
	var all []struct{ Name string }
	call(t, "GET", api, "/api/queues/%2F", nil, &all)
	plain, hasBreak := strings.CutSuffix(client, "\n")
	for _, q := range all {
		if strings.HasPrefix(q.Name, "mqtt-subscription-"+plain) && hashedName.MatchString(q.Name) == hasBreak {
			names = append(names, q.Name)
		}
	}
	return names
}

// resumeSessions lets each client finish its exchanges and take its messages. It then publishes one more
// message for each session, which waits for the next call.
func (r *reader) resumeSessions() {
	r.t.Helper()
	for i, s := range r.sessions {
		c := s.connect(r.t, r.mqtt[i%len(r.mqtt)], "", "present=1")
		if s.Unreleased != "" { // The receiver must not get the repeated message.
			c.Send("PUBLISH id=7 dup=1 " + s.Unreleased)
			c.Expect("PUBREC id=7")
			c.Send("PUBREL id=7")
			c.Expect("PUBCOMP id=7 reason=0x0")
			s.Unreleased = ""
		}
		s.receive(c)
		for _, name := range queuesOf(r.t, r.http[0], s.Client) {
			awaitEmpty(r.t, r.http[0], name)
		}
		c.Disconnect()
		if s.Probe != "" {
			connectClean(r.t, r.mqtt[0]).Publish(s.Probe)
			s.Waiting = []string{s.Probed}
		}
	}
}

// receive answers the broker's packets until no message waits and no exchange is open.
func (s *session) receive(c *mqtttest.Client) {
	c.T.Helper()
	for len(s.Waiting)+len(s.Released) > 0 {
		p, err := c.Read(wait.Patience)
		lacks := func(field string) bool { return !slices.Contains(p, field) }
		id := p.Get("id")
		switch {
		case err == nil && p.Kind() == "PUBREL" && slices.Contains(s.Released, id):
			c.Send("PUBCOMP id=" + id)
			s.Released = slices.DeleteFunc(s.Released, func(open string) bool { return open == id })
			continue
		case err != nil || len(s.Waiting) == 0 || slices.ContainsFunc(mqtttest.Parse("PUBLISH "+s.Waiting[0]), lacks):
			c.T.Fatalf(systemtest.BrokenPromise+"client %s got %v and the error %v, want the messages %q and a PUBREL for each of %q",
				s.Client, p, err, s.Waiting, s.Released)
		case p.Number("qos") == 1:
			c.Send("PUBACK id=" + id)
		case p.Number("qos") == 2:
			c.Send("PUBREC id=" + id)
			s.Released = append(s.Released, id)
		}
		s.Waiting = s.Waiting[1:]
	}
}

// endSessions ends the sessions whose wills wait, and expects the wills.
func (r *reader) endSessions() {
	r.t.Helper()
	for client, will := range r.manifest.Devices.Wills {
		(&session{Client: client, Version: 5}).connect(r.t, r.mqtt[0], "clean=1").Disconnect()
		expectRetained(r.t, r.mqtt[len(r.mqtt)-1], will)
	}
}
