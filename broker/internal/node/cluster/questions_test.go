package cluster

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// A broker that has known no leader since its start names a queue's leader "". A panic would end the broker.
func TestAQuestionToAnUnknownBrokerGetsNoAnswer(t *testing.T) {
	b1 := startNetwork(t, "b1", "b2", "b3")["b1"]
	for _, name := range []string{"", "b4"} {
		if _, err := b1.Questions.Ask(t.Context(), name, []byte("question")); !errors.Is(err, gateway.ErrLaneBroken) {
			t.Errorf("a question to %q has the error %v, want %v", name, err, gateway.ErrLaneBroken)
		}
		if b1.Lanes.SendTo(name, gateway.ToLeader, groupmsg.Message{Body: groupmsg.AskNeeded{}}) {
			t.Errorf("a message to %q counts as sent, want it dropped", name)
		}
	}
}

func TestOnlyASiteQuestionIsAnsweredByABrokerThatServesNoClients(t *testing.T) {
	n := startNetwork(t, "b1", "b2")
	b1, b2 := n["b1"], n["b2"]
	b2.meet("b1")
	if got, err := b1.Questions.Ask(t.Context(), "b2", []byte("echo")); string(got) != "echo" {
		t.Errorf("a ready broker answers %q (error: %v), want the echo", got, err)
	}
	b2.notReady = true
	if _, err := b1.Questions.Ask(t.Context(), "b2", []byte("echo")); !errors.Is(err, errNoAnswer) {
		t.Errorf("a question to a broker that is not ready has the error %v, want %v", err, errNoAnswer)
	}
	if got, err := b1.Sites.AskSite(t.Context(), "b2", nil); string(got) != "b1" {
		t.Errorf("the site answers %q (error: %v), want the name of b1", got, err)
	}
}
