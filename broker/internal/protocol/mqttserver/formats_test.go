package mqttserver

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

func withFlights(list ...*flight) *connection {
	c := &connection{persistent: true, inbound: inbound{producer: 1, last: 300, sequences: map[uint16]uint64{5: 299, 4: 300}}}
	c.sender.init(c, 10, 0)
	c.sender.mu.list = list
	return c
}

var sample = &message{
	topic: []byte("a/b"), properties: mqtt.Properties(nil).With(mqtt.ContentType, []byte("t")),
	uid: 3, origin: 4, lifetime: 5, born: 6, qos: 2, retain: true, expires: true,
}

// Brokers of later releases read these bytes from their logs.
func TestStoredFormatsStayTheSame(t *testing.T) {
	flights := withFlights(&flight{id: 1}, &flight{id: 2, uid: 7, step: awaitsRec}, &flight{id: 3, uid: 8, step: awaitsComp}, &flight{uid: 9, step: awaitsCopy})
	for want, got := range map[string][]byte{
		"0002030304050603612f620403000174":       sample.appendEnvelope(nil),
		"03612f230e09":                           appendSubscription(nil, newSubscription(new(connection), mqtt.Subscription{Filter: "a/#", Options: 14, ID: 9})),
		"01ac020204ac0205ab02020701030802000903": flights.appendFlights(nil),
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got %x, want %s", got, want)
		}
	}
}

func TestOrphansAreBounded(t *testing.T) {
	for _, later := range []step{awaitsRec, awaitsCopy} {
		list := []*flight{{id: 1, uid: 1, step: awaitsRec}}
		for i := range uint16(maxOrphans) {
			list = append(list, &flight{id: i + 2, uid: 2, step: later})
		}
		c := withFlights()
		c.parseFlights(withFlights(list...).appendFlights(nil))
		if got := c.sender.mu.list; len(got) != maxOrphans || (got[0].uid == 1) != (later == awaitsCopy) {
			t.Errorf("step %d: %d flights remain, from %+v on; want %d, and the finished ones dropped first", later, len(got), got[0], maxOrphans)
		}
	}
}

// Some clients repeat PUBREC after a reconnect. They would take a PUBLISH after its PUBREL for a new message.
func TestReleaseWaitsForTheRepeatedPublish(t *testing.T) {
	c := withFlights()
	c.parseFlights(withFlights(&flight{id: 1, uid: sample.uid, step: awaitsRec}).appendFlights(nil))
	c.sender.admit(&outgoing{message: sample, from: source{ch: &channel{qos: 2}}})
	c.sender.acknowledge(mqtt.KindPubRec, 1, mqtt.Success)
	if len(c.sender.takeChores().received) > 0 {
		t.Error("PUBREL is due, want it to wait until the PUBLISH is written")
	}
}

// FuzzEnvelopes checks that an AMQP client can't make the broker send a malformed packet.
func FuzzEnvelopes(f *testing.F) {
	f.Add(sample.appendEnvelope(nil), "a.b", "text")
	f.Add([]byte{1}, "a.+", "\x00")
	f.Fuzz(func(t *testing.T, envelope []byte, key, text string) {
		key, text = key[:min(len(key), maxKey)], text[:min(len(text), maxKey)]
		properties := amqp.Properties{ContentType: text, CorrelationID: text, Headers: amqp.Table{envelopeHeader: envelope, responseHeader: text, text: text}}
		m := messageOf(&messaging.Delivery{RoutingKey: []byte(key), Properties: properties.Append(nil)}, 0)
		if !mqtt.IsContent(m.properties) || m.qos > 2 || (m.hasValidTopic && !mqtt.IsTopic(m.topic)) || (!bytes.Equal(mqttstate.KeyForm(0).AppendTopic(nil, m.topic), mqttstate.KeyForm(0).AppendTopic(nil, []byte(key))) && m.hasValidTopic) {
			t.Errorf("got %+v, want a valid message with the topic of the key %q", m, key)
		}
	})
}
