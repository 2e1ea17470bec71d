package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// putSession creates or changes a session, so that it has subscriptions to the given filters.
func (d *driver) putSession(client string, filters ...string) {
	d.t.Helper()
	c := mqttstate.Change{Parts: mqttstate.HolderPart | mqttstate.SubscriptionsPart}
	c.Client, c.ID = client, 1
	if d.state.MQTT().Of("/").Session(client) != nil {
		c.IfHolder = 1
	}
	for _, filter := range filters {
		c.Subscriptions = append(varint.AppendBytes(c.Subscriptions, filter), 1, 0)
	}
	d.do(AppendChangeSession(nil, "/", &c))
}

func (d *driver) endSession(client string) {
	d.t.Helper()
	d.do(AppendChangeSession(nil, "/", &mqttstate.Change{IfHolder: 1, Session: mqttstate.Session{Client: client}}))
}

func TestALateDeletionSparesASharedQueueThatHasAMember(t *testing.T) {
	const filter = "$share/g/jobs"
	d := newDriver(t)
	q := d.queue(mqttstate.SharedQueue(filter))
	late := AppendDeleteSharedQueue(nil, q)
	d.putSession("a", "t", filter)
	d.putSession("b", filter)
	d.putSession("c", filter+"/other")
	d.restart()
	expectCode(t, "with two members", d.do(late), InUse)
	d.putSession("a", "t")
	expectCode(t, "with one member", d.do(late), InUse)
	d.endSession("b")
	expectCode(t, "without members", d.do(late), OK)
	d.queue(q.Name)
	expectCode(t, "for a later queue of that name", d.do(late), Missing)
}

// Release 0.4.0 declared the queue of "meter" for the id "meter\n".
func TestASessionWithALineBreakKeepsItsFormerQueues(t *testing.T) {
	const former = "mqtt-subscription-meterqos1"
	d := newDriver(t)
	expect := func(when, client, want string) {
		t.Helper()
		names, ok := d.state.MQTT().SessionQueues("/", client)
		if names[1] != want || ok != (want != "") {
			t.Errorf("%s: %q has the queue %q (%v), want %q", when, client, names[1], ok, want)
		}
	}
	own := func(client string) string { return mqttstate.SessionQueues(client)[1] }
	q := d.queue(former)
	d.putSession("meter\n")
	expect("without a subscription", "meter\n", own("meter\n"))
	expect("without a subscription", "meter", former)

	d.putSession("meter\n", "t")
	d.putSession("meter\r", "t")
	d.restart()
	expect("after the upgrade", "meter\n", former)
	expect("after the upgrade", "meter\r", own("meter\r"))
	expect("after the upgrade", "meter", "")
	if !d.state.MQTT().HasSession(q) {
		t.Error("no session has the former queue, so it could expire")
	}

	d.endSession("meter\n")
	d.queue(own("meter\r"))
	expect("after the session's end", "meter", former)
	expect("after the session's end", "meter\n", own("meter\n"))

	d.putSession("meter", "t")
	d.putSession("meter\n", "t")
	expect("if both had sessions", "meter", former)
	expect("if both had sessions", "meter\n", own("meter\n"))
}
