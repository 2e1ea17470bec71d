package mqtt

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestBetweenMQTTClientsADotIsNoSlash(t *testing.T) {
	c := startCluster(t)
	topics := []string{"a/b", "a.b", "a/*", "a/b.c", "a.b/c", "a.b/c.d", "a/b/c"}
	p := c.at(2).clean()
	for i, want := range [][2]string{
		{"a/b", "a/b"}, {"a.b", "a.b"}, {"a/*", "a/*"}, {"a/+", "a/b a/* a/b.c"}, {"+", "a.b"},
		{"a.b/+", "a.b/c a.b/c.d"}, {"+/c.d", "a.b/c.d"}, {"a/b/#", "a/b a/b/c"},
	} {
		for j, kind := range [][2]string{{"clean=1", ""}, {fmt.Sprint(persistent, i), ""}, {"clean=1", "$share/g/"}} {
			root := fmt.Sprintf("t%d-%d/", i, j)
			s := c.at(1).connect(kind[0]).Subscribe(kind[1] + root + want[0] + ":1")
			for _, topic := range topics {
				p.Publish("qos=1 topic=" + root + topic + " payload=" + topic)
			}
			last, _, _ := strings.Cut(want[1], " ")
			c.at(2).expectOnly(s, root+last, want[1])
			s.Disconnect()
		}
	}
}

func TestRetainedMessagesOfADotAndOfASlashAreTwo(t *testing.T) {
	b := start(t)
	p := b.clean()
	p.Publish("qos=1 retain=1 topic=fw/1.2 payload=dot")
	p.Publish("qos=1 retain=1 topic=fw/1/2 payload=slash")
	b.expectOnly(b.clean().Subscribe("fw/1.2:1"), "fw/1.2", "dot")
	b.expectOnly(b.clean().Subscribe("fw/1/2:1"), "fw/1/2", "slash")
	b.expectOnly(b.clean().Subscribe("fw/+:1"), "fw/x", "dot")
	b.expectOnly(b.clean().Subscribe("fw/*:1"), "fw/*", "")
	p.Publish("qos=1 retain=1 topic=fw/1.2")
	b.expectOnly(b.clean().Subscribe("fw/#:1"), "fw/x", "slash")
}

func TestAWillReachesOnlyTheFiltersOfItsTopic(t *testing.T) {
	b := start(t)
	right, wrong := b.connect(persistent+"right").Subscribe("hosts/+:1"), b.clean().Subscribe("hosts/a/b:1")
	b.connect("clean=1 will-qos=1 will-topic=hosts/a.b will-payload=gone").Socket.Close()
	right.Receive("topic=hosts/a.b payload=gone")
	b.expectOnly(wrong, "hosts/a/b", "")
}

func TestAMQPClientsKeepTheirKeysForTopicsWithDots(t *testing.T) {
	b := start(t)
	a := b.amqp()
	a.Declare("exact", nil)
	a.Bind("exact", "hosts.10.0.0.1.*", "amq.topic")
	a.Declare("short", nil)
	a.Bind("short", "hosts.*.load", "amq.topic")
	b.clean().Publish("qos=1 topic=hosts/10.0.0.1/load payload=up")
	d, _, err := a.Get("exact", true)
	bt.Must(t, err)
	if want := "hosts.10.0.0.1.load"; d.RoutingKey != want {
		t.Errorf("the routing key is %q, want %q", d.RoutingKey, want)
	}
	a.ExpectEmpty("short")
	for _, connect := range []string{"clean=1", persistent + "c"} {
		s := b.connect(connect).Subscribe("hosts/10.0.0.1/do:1")
		a.Send("amq.topic", "hosts.10.0.0.1.do", amqp091.Publishing{DeliveryMode: 2, Body: []byte("down")})
		s.Receive("payload=down")
	}
}

// restrict adds a user whose topic permission has one pattern, in JSON, for reading and for writing.
func (b served) restrict(user, pattern string) {
	b.t.Helper()
	user = url.PathEscape(user)
	b.put("users/"+user, `{"password":"u","tags":"management"}`)
	b.put("permissions/%2f/"+user, bt.AllPermissions)
	b.put("topic-permissions/%2f/"+user, `{"exchange":"amq.topic","write":"`+pattern+`","read":"`+pattern+`"}`)
}

const ownTopics = `^u\\.{username}\\.`

func TestATopicPermissionTakesNoDotForASlash(t *testing.T) {
	b := start(t)
	for _, c := range []struct{ user, client, pattern, own, foreign string }{
		{"ann", "c", ownTopics, "u/ann/fw/1.2", "u/ann.lee/inbox"},
		{"ann.lee", "c", ownTopics, "u/ann.lee/inbox", "u/ann/lee/inbox"},
		{"a|b", "c", ownTopics, "u/a|b/inbox", "u/a/inbox"},
		{"device", "v1", `^d\\.{client_id}\\.`, "d/v1/x", "d/v1.2/x"},
		{"device", "v1.2", `^d\\.{client_id}\\.`, "d/v1.2/x", "d/v1/2/x"},
		{"tenant", "c", `^t\\.acme\\.`, "t/acme/a.b", "t/acme.corp/x"},
		{"node", "c", `^spBv1\\.0\\.{username}\\.`, "spBv1.0/node/x", "spBv1.0/node.2/x"},
	} {
		b.restrict(c.user, c.pattern)
		login := "clean=1 password=u user=" + c.user + " client=" + c.client
		b.expectRefusal(5, login+" will-topic="+c.foreign, "0x87")
		s := b.connect(login)
		s.Publish("qos=1 topic=" + c.own)
		s.Send("PUBLISH topic=" + c.foreign)
		s.ExpectClosed(notAuthorized)
		s = b.connect(login)
		s.Send("SUBSCRIBE id=1 filter=" + c.own + ":1 filter=" + c.foreign + ":1")
		s.Expect("SUBACK results=0187")
	}
}

func TestANameIsNoWildcard(t *testing.T) {
	b := start(t)
	b.restrict("device", `^d\\.{client_id}`)
	for client, filter := range map[string]string{"*": "d/+", "#": "d/#", "a.*": "d/a/+"} {
		s := b.connect("clean=1 password=u user=device client=" + client)
		s.Send("SUBSCRIBE id=1 filter=" + filter + ":1")
		s.Expect("SUBACK results=87")
	}
}

func TestAUserGetsNoMessageOfALongerNameByAnyProtocol(t *testing.T) {
	b := start(t)
	b.restrict("ann", ownTopics)
	b.restrict("ann.lee", ownTopics)
	a := b.amqp()
	for queue, key := range map[string]string{"of ann": "u.ann.#", "of a service": "u.*.inbox"} {
		a.Declare(queue, nil)
		a.Bind(queue, key, "amq.topic")
	}
	b.connect(persistent + "ann user=ann password=u").Subscribe("u/ann/#:1").Disconnect()
	ann := b.connect("clean=1 user=ann password=u").Subscribe("u/ann/#:1")
	lee := b.connect(persistent + "lee user=ann.lee password=u").Subscribe("u/ann.lee/#:1")
	b.clean().Publish("qos=1 retain=1 topic=u/ann.lee/inbox payload=private")
	lee.Receive("topic=u/ann.lee/inbox payload=private")
	a.ExpectQueue("of a service", "private")
	a.ExpectEmpty("of ann")
	a.ExpectEmpty(queueOf("ann"))
	b.expectOnly(ann, "u/ann/x", "")
	b.expectOnly(ann.Subscribe("u/ann/+/inbox:1"), "u/ann/x", "")
}

func TestASettingMakesADotASlashAgain(t *testing.T) {
	b := start(t, settings(separatingDots))
	slash, star := b.clean().Subscribe("a/b:1"), b.clean().Subscribe("a/*:1")
	b.clean().Publish("qos=1 topic=a.b")
	slash.Receive("topic=a/b")
	star.Receive("topic=a/b")
}
