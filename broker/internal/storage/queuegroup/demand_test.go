package queuegroup

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

func TestALinkGetsItsAnswerOnceTheDemandChanges(t *testing.T) {
	u, link, client := newLeaderWithTwoPeers(t)
	var answers []bool
	link.Call(groupmsg.AwaitDemand{Queue: linkQueue}, func(m *groupmsg.Reply) { answers = append(answers, m.Demand().Exists) })
	u.run()
	if len(answers) > 0 {
		t.Fatalf("got the answers %v without a consumer, want none yet", answers)
	}
	client.consume(1)
	u.run()
	if !slices.Equal(answers, []bool{true}) {
		t.Errorf("got the answers %v with a waiting consumer, want [true]", answers)
	}
}
