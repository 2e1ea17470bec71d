package mqtt

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

const literalDots, separatingDots = "dots_separate_levels=false", "dots_separate_levels=true"

func TestADotCanBeAnOrdinaryCharacter(t *testing.T) {
	b := start(t, settings(literalDots))
	a, p := b.amqp(), b.clean()
	a.Declare("q", nil)
	a.Bind("q", "hosts.10/0/0/1.*", "amq.topic")
	for _, c := range [][2]string{{"clean=1", ""}, {persistent + "c", ""}, {"clean=1", "$share/g.1/"}} {
		s := b.connect(c[0]).Subscribe(c[1]+"hosts/+/load:1", c[1]+"u/ann/#:1")
		p.Publish("qos=1 topic=u/ann.lee/inbox payload=private")
		p.Publish("qos=1 topic=hosts/10.0.0.1/load payload=device")
		s.Receive("topic=hosts/10.0.0.1/load")
		a.Send("amq.topic", "hosts.10/0/0/2.load", amqp091.Publishing{Headers: amqp091.Table{"x-reply-to-topic": "to.v1/2"}})
		s.Receive("topic=hosts/10.0.0.2/load response=to/v1.2")
		b.expectOnly(s, "u/ann", "")
	}
	a.ExpectQueue("q", "device device device")

	for _, user := range []string{"ann", "ann.lee"} {
		const own = `"^u\\.({username}|{client_id})\\."`
		b.put("users/"+user, `{"password":"u","tags":""}`)
		b.put("permissions/%2f/"+user, `{"configure":".*","write":".*","read":".*"}`)
		b.put("topic-permissions/%2f/"+user, `{"exchange":"amq.topic","write":`+own+`,"read":`+own+`}`)
	}
	for _, c := range []struct{ login, own, foreign string }{
		{"user=ann", "u/ann/x", "u/ann.lee/x"},
		{"user=ann.lee", "u/ann.lee/x", "u/ann/lee/x"},
		{"user=ann client=v1.2", "u/v1.2/x", "u/v1/2/x"},
	} {
		s := b.connect("password=u " + c.login)
		s.Publish("qos=1 topic=" + c.own)
		s.Send("PUBLISH topic=" + c.foreign)
		s.ExpectClosed(notAuthorized)
		s = b.connect("password=u " + c.login)
		s.Send("SUBSCRIBE id=1 filter=" + c.own + ":1 filter=" + c.foreign + ":1")
		s.Expect("SUBACK results=0187")
	}
}

func TestOneBrokersSettingConvertsTheWholeCluster(t *testing.T) {
	c := startCluster(t)
	restartWith := func(words string) {
		c.Stop("b2")
		config := c.Configs["b2"]
		settings(words)(&config)
		c.Configs["b2"] = config
		c.Start("b2")
		c.at(2).clean().Disconnect()
	}
	const topic = "spBv1.0/10.0.0.1"
	c.at(1).connect(persistent + "own").Subscribe(topic + ":1").Disconnect()
	c.at(1).connect(persistent + "shares").Subscribe("$share/g/" + topic + ":1").Disconnect()
	for _, words := range []string{literalDots, separatingDots + " sparkplug=true"} {
		p := c.at(1).clean()
		p.Publish("qos=1 retain=1 payload=before topic=" + topic)
		restartWith(words)
		p.ExpectClosed("0x83")
		c.at(3).clean().Publish("qos=1 payload=after topic=" + topic)
		for _, client := range []string{"own", "shares"} {
			s := c.at(1).connect(persistent+client, "present=1")
			s.Receive("payload=before topic=" + topic)
			s.Receive("payload=after topic=" + topic)
			s.Disconnect()
			c.at(1).awaitMessages("own", 0, 0)
		}
		c.at(3).clean().Subscribe(topic + ":1").Receive("retain=1 payload=before topic=" + topic)
	}
}

func TestAChangeOfTheSettingLosesNoRetainedMessage(t *testing.T) {
	from, data := start(t), t.TempDir()
	from.connect(persistent+"c").Subscribe("a.b:1", "a/b:1", "c.d:1").Disconnect()
	from.clean().Publish("qos=1 retain=1 topic=a.b payload=dot")
	b := startAnother(t, in(data), settings(literalDots))
	p := b.clean()
	bt.RestoreTo(t, b.Broker, "", bt.BackupOf(t, from.Broker, ""), 200)
	p.Publish("qos=1 retain=1 topic=a/b payload=slash")
	p.Publish("qos=1 topic=c/d payload=unwanted")
	p.Disconnect()
	s := b.connect(persistent+"c", "present=1")
	s.Receive("topic=a.b payload=dot")
	b.expectOnly(s, "c.d", "slash")
	s.Disconnect()

	// With separating dots, the two topics have one routing key, but still two retained messages.
	to := startAnother(t)
	bt.RestoreTo(t, to.Broker, "", bt.BackupOf(t, b.Broker, ""), 200)
	to.clean().Subscribe("+/+:1").Receive("topic=a/b payload=slash")
	bt.StopBroker(t, b.Broker)
	b = startAnother(t, in(data), settings(separatingDots))
	b.clean().Subscribe("+:1").Receive("topic=a.b payload=dot")
	b.clean().Subscribe("+/+:1").Receive("topic=a/b payload=slash")
}
