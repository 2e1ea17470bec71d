package mqttserver

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

func TestAnAliasStandsForTheTopicThatDefinedIt(t *testing.T) {
	var aliases topicAliases
	p := mqtt.Publish{Properties: mqtt.Properties(nil).WithNumber(mqtt.TopicAlias, 2)}
	if aliases.resolve(&p, 2) == nil {
		t.Error("an undefined alias is accepted, want an error")
	}
	testsupport.Must(t, aliases.resolve(&mqtt.Publish{Topic: []byte("a"), Properties: p.Properties}, 2))
	if err := aliases.resolve(&p, 2); err != nil || string(p.Topic) != "a" {
		t.Errorf("got the topic %q and the error %v, want the topic a", p.Topic, err)
	}
}

func TestAMessageInDoubtKeepsLaterOnesUnresolved(t *testing.T) {
	var in inbound
	for id := range uint16(3) {
		_, err := in.receive(id+1, mqtt.V5, true)
		testsupport.Must(t, err)
	}
	in.noteStored([]uint64{3, 1})
	if in.resolvedUpTo != 1 {
		t.Errorf("the messages up to %d are resolved, want 1", in.resolvedUpTo)
	}
}

func TestARefusalDropsTheWorkOfLaterPackets(t *testing.T) {
	b := batch{retains: []pendingRetain{{then: 0}, {then: 2}}, then: make([]func() error, 4)}
	if refused := b.dropRefused(1); len(refused) != 1 || len(b.then) != 2 {
		t.Errorf("got %d refused messages and %d waiting calls, want 1 and 2", len(refused), len(b.then))
	}
}
