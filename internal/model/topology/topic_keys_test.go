package topology

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

func TestACheckpointHasTheTopicKeys(t *testing.T) {
	s, want := empty(), TopicKeys{Form: mqttstate.LiteralDots | mqttstate.Sparkplug, Exchange: "x", Changed: 5}
	s.carryOut(setTopicKeys(want), new(Effects))
	var saved bytes.Buffer
	if err := s.Checkpoint(&saved); err != nil {
		t.Fatal(err)
	}
	if restored, err := Restore(&saved); err != nil || restored.MQTT().TopicKeys() != want {
		t.Errorf("got other keys or the error %v, want %+v", err, want)
	}
}

func TestRetainedMessagesWithDotsGetKeysOfTheirOwnWithTheFormatLevel(t *testing.T) {
	s := empty()
	apply := func(code opCode, ops []byte) {
		s.carryOut(parseMQTTOp(code, new(varint.NewReader(ops[1:]))), new(Effects))
	}
	retain := func(topic string) { // as a broker does below retainedDotsLevel
		envelope := varint.AppendTexts(make([]byte, 7), topic, "")
		apply(opRetain, AppendRetain(nil, "/", &mqttstate.Retained{Key: mqttstate.KeyForm(0).Key(topic), Message: append(envelope, 'x')}))
	}
	s.mqtt.byVhost["/"] = new(mqttstate.State)
	retain("fw/1.2")
	s.carryOut(raiseFormatLevel{retainedDotsLevel}, new(Effects))
	retain("fw/1/2")
	retain("fw.1/2")
	for key, want := range map[string]string{"fw.1/2": "fw/1.2", "fw.1.2": "fw/1/2", "fw/1.2": "fw.1/2"} {
		if m := s.MQTT().Of("/").RetainedAt(key); m == nil || m.Topic() != want {
			t.Errorf("the key %q has %v, want the topic %q", key, m, want)
		}
	}
}
