package messaging

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

// In a script, d declares, a declares passively, p publishes, w publishes with a confirm, c commits, and e commits early.
func TestAPublishLingersOnlyIfItsClientWaitsForDeclarationsAlone(t *testing.T) {
	for script, want := range map[string]bool{
		"dp": false, "dp dp": true, "dp dp dp": true, "dp c dp": false, "dp dp c dp": false,
		"p p": false, "dp p": false, "ap ap": false, "dp dw": false, "dp c dp dp": true, "dp e dp dp": false,
	} {
		state, g := fakes.WithQueue(t, "q"), &recordingGroup{}
		q, s := state.Queue("/", "q"), newTestService(state, g)
		ch := testChannel(newClient(s, nil))
		b := ch.conn.submitter.buffer(q.Group)
		for _, step := range script {
			switch step {
			case 'd', 'a':
				redeclare(t, ch, step == 'a')
			case 'p', 'w':
				b.ops, b.published = []byte("a publish"), 1
				if step == 'w' {
					b.confirmTo(&ch.Publisher.confirms, nil, ch.Publisher.confirms.published.Add(1), false, nil)
				}
				b.flush()
			case 'c', 'e':
				for _, taken := range g.taken {
					taken.Done(raftgroup.Outcome{Index: 1, Early: step == 'e'})
				}
			}
		}
		if got := g.taken[len(g.taken)-1].MayWait; got != want {
			t.Errorf("%s: the last publish may linger: %t, want %t", script, got, want)
		}
	}
}
