package queueargs

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestAnAcceptedQuorumAboveTheReplicasCountsAsAll(t *testing.T) {
	k := NewAckQuorums(1, "majority").Accepting(3)
	header := func(n int32) []byte { return (&amqp.Properties{Headers: amqp.Table{AckQuorumKey: n}}).Append(nil) }
	if o, err := optionsOf(k, header(2)); o.MinQuorum != atAll || err != nil {
		t.Errorf("the header 2 gives the quorum %d, %v; want all", o.MinQuorum, err)
	}
	if _, err := optionsOf(k, header(4)); err == nil {
		t.Error("the header 4 is accepted, want only numbers up to 3")
	}
}

func TestParseHeadersReadsTheAckQuorum(t *testing.T) {
	k := NewAckQuorums(5, "majority")
	for _, r := range []struct {
		value any
		want  replicate.Quorum
		text  string
	}{
		{"leader", atLeader, ""}, {"majority", atMajority, ""}, {"all", atAll, ""}, {"4", 4, ""}, {[]byte("2"), 2, ""},
		{int32(1), atLeader, ""}, {int64(3), 3, ""}, {uint8(5), 5, ""}, {int16(2), 2, ""},
		{"most", 0, "invalid x-ack-quorum header: it must be leader, majority, all or a number of replicas from 1 to 5"},
		{"", 0, "invalid"}, {int32(0), 0, "invalid"}, {int32(-1), 0, "invalid"}, {true, 0, "invalid"}, {nil, 0, "invalid"}, {2.5, 0, "invalid"},
		{int64(6), 0, "x-ack-quorum header 6 is above the cluster's limit of 5 replicas"}, {"6", 0, "x-ack-quorum header 6 is above"},
	} {
		p := amqp.Properties{ContentType: "text", Headers: amqp.Table{"a": "b", AckQuorumKey: r.value}}
		raw := p.Append(nil)
		o, err := optionsOf(k, raw)
		if r.text != "" {
			if err == nil || !strings.Contains(err.Error(), r.text) {
				t.Errorf("header %v: got error %v, want %q", r.value, err, r.text)
			}
			continue
		}
		if q := o.MinQuorum; q != r.want || err != nil {
			t.Errorf("header %v: got quorum %d, error %v; want %d", r.value, q, err, r.want)
		}
		if n := testing.AllocsPerRun(10, func() { _, _ = optionsOf(k, raw) }); n > 0 {
			t.Errorf("header %v: got %v allocations, want none", r.value, n)
		}
	}
	for _, p := range []amqp.Properties{{}, {Headers: amqp.Table{"other": "all"}}} {
		if o, err := optionsOf(k, p.Append(nil)); o.MinQuorum != atLeader || o.Sequence != 0 || err != nil {
			t.Errorf("properties %+v: got %+v, %v; want the default options", p, o, err)
		}
	}
}

func TestParseHeadersReadsTheProducer(t *testing.T) {
	const invalidName, invalidSequence = "invalid x-producer header", "invalid x-producer-sequence header"
	const link, invalidChecksum = entry.LinkProducerPrefix + "l", "invalid x-mirrormq-checksum header"
	k := NewAckQuorums(3, "leader")
	for _, r := range []struct {
		headers amqp.Table
		text    string
	}{
		{amqp.Table{producerKey: "p"}, "x-producer header without x-producer-sequence"},
		{amqp.Table{sequenceKey: int64(1)}, "x-producer-sequence header without x-producer"},
		{amqp.Table{producerKey: "", sequenceKey: int64(1)}, invalidName},
		{amqp.Table{producerKey: strings.Repeat("p", 256), sequenceKey: int64(1)}, invalidName},
		{amqp.Table{producerKey: int32(7), sequenceKey: int64(1)}, invalidName},
		{amqp.Table{producerKey: nil, sequenceKey: int64(1)}, invalidName},
		{amqp.Table{producerKey: "p", sequenceKey: int64(0)}, invalidSequence},
		{amqp.Table{producerKey: "p", sequenceKey: int64(-1)}, invalidSequence},
		{amqp.Table{producerKey: "p", sequenceKey: "1"}, invalidSequence},
		{amqp.Table{producerKey: "p", sequenceKey: 1.0}, invalidSequence},
		{amqp.Table{producerKey: link, sequenceKey: int64(1), entry.ChecksumHeader: int64(0)}, invalidChecksum},
		{amqp.Table{producerKey: link, sequenceKey: int64(1), entry.ChecksumHeader: int64(1 << 32)}, invalidChecksum},
		{amqp.Table{producerKey: link, sequenceKey: int64(8193), entry.ChecksumHeader: int64(1)}, invalidChecksum},
		{amqp.Table{producerKey: link, sequenceKey: int64(0), entry.ChecksumHeader: int64(1)}, invalidSequence},
	} {
		p := amqp.Properties{Headers: r.headers}
		_, err := optionsOf(k, p.Append(nil))
		if e, ok := err.(*amqp.Error); !ok || e.Code != 406 || !strings.Contains(e.Text, r.text) {
			t.Errorf("headers %v: got error %v, want 406 with %q", r.headers, err, r.text)
		}
	}
	name := strings.Repeat("p", 255)
	for _, sequence := range []any{int64(7), int32(7), int16(7), uint8(7), int8(7)} {
		p := amqp.Properties{Headers: amqp.Table{"a": "b", producerKey: name, sequenceKey: sequence}}
		raw := p.Append(nil)
		if o, err := optionsOf(k, raw); string(o.Producer) != name || o.Sequence != 7 || o.MinQuorum != atLeader || err != nil {
			t.Errorf("sequence of type %T: got %+v, %v; want the producer's name, sequence 7 and the queue's own quorum", sequence, o, err)
		}
		if n := testing.AllocsPerRun(10, func() { _, _ = optionsOf(k, raw) }); n > 0 {
			t.Errorf("sequence of type %T: got %v allocations, want none", sequence, n)
		}
	}
}

func optionsOf(k AckQuorums, properties amqp.RawProperties) (o PublishOptions, err error) {
	err = k.ParseHeaders(properties, &o)
	return o, err
}
