package topology

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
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
