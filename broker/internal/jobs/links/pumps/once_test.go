package pumps

import (
	"maps"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func serverWith(capabilities ...string) amqp091.Table {
	table := amqp091.Table{"publisher_confirms": true}
	for _, name := range capabilities {
		table[name] = true
	}
	return amqp091.Table{"broker": "MirrorMQ", "capabilities": table}
}

func TestExactlyOnceNeedsBothEndsAndConfirms(t *testing.T) {
	current, older := serverWith(entry.IdentityCapability, entry.LinkProducerCapability), serverWith()
	for _, c := range []struct {
		name                string
		source, destination amqp091.Table
		confirms, want      bool
	}{
		{"two current brokers", current, current, true, true},
		{"a source of an older release", older, current, true, false},
		{"a destination of an older release", current, older, true, false},
		{"servers without properties", nil, nil, true, false},
		{"no confirms", current, current, false, false},
	} {
		o := NewOnce(new(link.Attempt), c.source, c.destination, c.confirms)
		headers := amqp091.Table{
			entry.IdentityKey: entry.Identity{Queue: 1, Message: 1}.Append(nil),
			producerHeader:    "a client's", sequenceHeader: int64(9), ackQuorumHeader: int32(5), "kept": true,
		}
		headers = o.mark(headers, o.take(&amqp091.Delivery{Headers: headers}))
		want := amqp091.Table{"kept": true}
		if c.want {
			want[producerHeader], want[sequenceHeader] = o.producer, int64(2)
		}
		if asks := o.consumerArguments(nil) != nil; o.Active != c.want || asks != c.want || !maps.Equal(headers, want) {
			t.Errorf("%s: exactly-once active = %v, asks for identities = %v, headers = %v; want both flags to be %v, and the headers %v", c.name, o.Active, asks, headers, c.want, want)
		}
	}
}

func TestDifferentIdentitiesGetDifferentStamps(t *testing.T) {
	server := serverWith(entry.IdentityCapability, entry.LinkProducerCapability)
	identities := []entry.Identity{
		{Message: 1}, {Message: 2}, {Message: idsPerProducer - 1}, {Message: idsPerProducer}, {Message: idsPerProducer + 1},
		{Message: 1<<54 + 1}, {Queue: 1, Message: 1}, {Group: 1, Message: 1}, {Session: 1, Message: 1}, {LostBrokers: 1, Message: 1},
	}
	first, seen := NewOnce(new(link.Attempt), server, server, true), map[stamp]bool{}
	for _, id := range identities {
		s := first.take(&amqp091.Delivery{Headers: amqp091.Table{entry.IdentityKey: id.Append(nil)}})
		again := NewOnce(new(link.Attempt), server, server, true).take(&amqp091.Delivery{Headers: amqp091.Table{entry.IdentityKey: id.Append(nil)}})
		if seen[s] || s != again || s.sequence < 1 || s.sequence > idsPerProducer {
			t.Errorf("identity %+v got the stamp %v in one attempt and %v in another; want equal stamps that no other identity has, with a sequence inside the producer's window", id, s, again)
		}
		seen[s] = true
	}
}

func TestOnlyADestinationThatRemovesChecksumsGetsThem(t *testing.T) {
	source := serverWith(entry.IdentityCapability)
	older, current := serverWith(entry.LinkProducerCapability), serverWith(entry.LinkProducerCapability, entry.LinkChecksumCapability)
	for _, c := range []struct {
		destination, other amqp091.Table
		want               bool
	}{{older, current, false}, {current, older, true}} {
		o := NewOnce(new(link.Attempt), source, c.destination, true)
		headers := amqp091.Table{entry.IdentityKey: entry.Identity{Message: 1}.Append(nil), entry.ChecksumHeader: "a client's"}
		checksum := o.mark(headers, o.take(&amqp091.Delivery{Headers: headers}))[entry.ChecksumHeader]
		if _, isNumber := checksum.(int64); isNumber != c.want || (checksum != nil) != c.want {
			t.Errorf("%v gets the checksum %v; want one: %v", c.destination, checksum, c.want)
		}
		if !o.suits(c.destination) || o.suits(c.other) || o.suits(serverWith()) {
			t.Errorf("the stamps for %v must suit that broker alone", c.destination)
		}
	}
}
