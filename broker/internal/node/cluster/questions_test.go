package cluster

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

// A broker that has known no leader since its start names a queue's leader "". A panic would end the broker.
func TestAQuestionToAnUnknownBrokerGetsNoAnswer(t *testing.T) {
	b1 := startNetwork(t, "b1", "b2", "b3")["b1"]
	for _, name := range []string{"", "b4"} {
		if _, err := b1.Ask(t.Context(), name, []byte("question")); !errors.Is(err, gateway.ErrLaneBroken) {
			t.Errorf("a question to %q has the error %v, want %v", name, err, gateway.ErrLaneBroken)
		}
		if b1.SendTo(name, gateway.ToLeader, gateway.NewNeeded()) {
			t.Errorf("a message to %q counts as sent, want it dropped", name)
		}
	}
}
