package tracing

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

func searchAs(check func(login.Question) error, steps []traces.Step, q Query) (apitypes.Stories, error) {
	s := search{Query: q, rights: rights{Viewer: Viewer{Check: check, Owns: func(string) bool { return true }}}}
	s.exists = func(queue string) bool { return queue != "gone" }
	s.scan = func(from, before uint64, needles [][]byte, visit visitor) (err error) {
		var encoded []byte
		for i := from; i < before && err == nil; i++ {
			encoded = appendRecord(encoded[:0], &steps[i])
			if containsAll(encoded, needles) {
				err = visit(i, encoded, 0)
			}
		}
		return err
	}
	return s.run(0, uint64(len(steps)))
}

func searchAll(t *testing.T, steps []traces.Step, q Query) apitypes.Stories {
	t.Helper()
	found, err := searchAs(func(login.Question) error { return nil }, steps, q)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestAStoryIsInCausalOrderWhateverTheClocksAndTheArrival(t *testing.T) {
	causal := []traces.Step{
		{Broker: "a", Kind: traces.Published, Queues: []string{"work", "audit"}},
		{Broker: "b", Kind: traces.Delivered, Queue: "work", Number: 4, Connection: "1"},
		{Broker: "c", Kind: traces.Requeued, Queue: "work", Number: 4, Reason: traces.BrokerLost},
		{Broker: "a", Kind: traces.Delivered, Queue: "work", Number: 4, Connection: "2", Redelivered: true},
		{Broker: "a", Kind: traces.Requeued, Queue: "work", Number: 4, Connection: "2"},
		{Broker: "a", Kind: traces.Delivered, Queue: "work", Number: 4, Connection: "2", Redelivered: true},
		{Broker: "a", Kind: traces.Rejected, Queue: "work", Number: 4, Connection: "2"},
		{Broker: "c", Kind: traces.DeadLettered, Queue: "work", Number: 4, Queues: []string{"wait"}},
		{Broker: "b", Kind: traces.DeadLettered, Queue: "wait", Number: 1, Queues: []string{"work"}},
		{Broker: "c", Kind: traces.Delivered, Queue: "work", Number: 9, Connection: "3"},
		{Broker: "c", Kind: traces.Acked, Queue: "work", Number: 9, Connection: "3"},
		{Broker: "b", Kind: traces.Refused, Queue: "audit", Reason: traces.QueueFull},
	}
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		skew := map[string]int64{"a": random.Int64N(50), "b": random.Int64N(50), "c": random.Int64N(50)}
		steps := slices.Clone(causal)
		for i := range steps {
			steps[i].User = fmt.Sprint(i)
			steps[i].Time = time.Unix(int64(i)+skew[steps[i].Broker], 0)
		}
		random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		stories := searchAll(t, steps, Query{Count: 9}).Stories
		if len(stories) != 1 || len(stories[0].Steps) != len(causal) || stories[0].Notes != nil {
			t.Fatalf("seed %d: got %+v, want one whole story", seed, stories)
		}
		for i, step := range stories[0].Steps {
			if step.User != fmt.Sprint(i) {
				t.Fatalf("seed %d: got step %s, want step %d", seed, step.User, i)
			}
		}
	}
}

func TestAStoryWithoutAnEndNamesItsDeletedQueues(t *testing.T) {
	steps := []traces.Step{{Kind: traces.Published, Queues: []string{"gone", "q"}}}
	want := []string{`It was last seen in queue "q".`, `It was last seen in the deleted queue "gone".`}
	if got := searchAll(t, steps, Query{Count: 1}).Stories[0].Notes; !slices.Equal(got, want) {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}

func TestALostAckDoesNotEndAStory(t *testing.T) {
	story := searchAll(t, []traces.Step{
		{Kind: traces.Published, Queues: []string{"q"}},
		{Kind: traces.Delivered, Queue: "q", Number: 1, Connection: "1"},
		{Kind: traces.Acked, Queue: "q", Number: 1, Connection: "1"},
		{Kind: traces.Delivered, Queue: "q", Number: 1, Connection: "2", Redelivered: true},
	}, Query{Count: 1}).Stories[0]
	if story.Steps[3].Connection != "2" {
		t.Errorf("got %+v, want the second delivery at the end", story.Steps)
	}
}

func TestAStorySaysAgainOnlyAfterAnEarlierDelivery(t *testing.T) {
	steps := searchAll(t, []traces.Step{
		{Kind: traces.Published, Queues: []string{"q"}},
		{Kind: traces.Delivered, Queue: "q", Number: 1, Connection: "1", Redelivered: true},
		{Kind: traces.Requeued, Queue: "q", Number: 1, Connection: "1"},
		{Kind: traces.Delivered, Queue: "q", Number: 1, Connection: "2", Redelivered: true},
	}, Query{Count: 1}).Stories[0].Steps
	if first := steps[1].Text; strings.Contains(first, "again") || !strings.Contains(first, "redelivered flag") {
		t.Errorf("the first delivery reads %q, want its flag, and no \"again\"", first)
	}
	if second := steps[3].Text; !strings.Contains(second, "delivered it again") {
		t.Errorf("the second delivery reads %q, want \"again\"", second)
	}
}

// backlog returns the publishes of n messages, and then their acks.
func backlog(n uint64, fingerprints uint64) []traces.Step {
	steps := make([]traces.Step, 2*n)
	for i := range n {
		fingerprint, at := 1+i%fingerprints, time.Unix(int64(i), 0)
		steps[i] = traces.Step{Time: at, Fingerprint: fingerprint, Kind: traces.Published, Queues: []string{"q"}}
		steps[n+i] = traces.Step{Time: at, Fingerprint: fingerprint, Kind: traces.Acked, Queue: "q", Number: i + 1}
	}
	return steps
}

func TestPagesHaveEachMessageOnceEvenIfMessagesAreEqual(t *testing.T) {
	for _, fingerprints := range []uint64{1, 7, 20} {
		var starts []uint64
		for before := new(uint64); before != nil; {
			found := searchAll(t, backlog(20, fingerprints), Query{Count: 3, Before: *before})
			for _, story := range found.Stories {
				starts = append(starts, story.Steps[0].Position)
			}
			before = found.Before
		}
		slices.Reverse(starts)
		if len(starts) != 20 || !slices.IsSorted(starts) || len(slices.Compact(starts)) != 20 {
			t.Errorf("%d fingerprints: the stories start at %v, want 0 to 19", fingerprints, starts)
		}
	}
}

func TestASearchFindsAnOldMessageAndBoundsEqualOnes(t *testing.T) {
	old := Query{Count: 5, Kind: traces.Published, Since: time.Unix(900, 0), Until: time.Unix(900, 0)}
	if got := searchAll(t, backlog(stride, stride), old).Stories; len(got) != 1 || len(got[0].Steps) != 2 {
		t.Errorf("got %+v, want one message with its publish and its ack", got)
	}
	got := searchAll(t, backlog(1000, 1), old).Stories
	if len(got) != 1 || !strings.Contains(fmt.Sprint(got[0].Notes), "1600 are left out") {
		t.Errorf("got %+v, want one message with a note about the omitted steps", got)
	}
}

func TestASearchFailsIfThePermissionsAreUnknown(t *testing.T) {
	_, err := searchAs(func(login.Question) error { return login.ErrUnavailable }, backlog(2, 2), Query{Count: 1})
	if !errors.Is(err, login.ErrUnavailable) {
		t.Errorf("got %v, want the backend's error", err)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(appendRecord(nil, &backlog(1, 1)[0]))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		var first, second record
		if first.parse(0, encoded) != nil {
			return
		}
		(&Query{TraceFilter: apitypes.TraceFilter{Header: "h"}}).matches(&first)
		err := second.parse(0, appendRecord(nil, &first.Step))
		if err != nil || fmt.Sprint(first.Step) != fmt.Sprint(second.Step) {
			t.Fatalf("got %+v and %v, want %+v", second.Step, err, first.Step)
		}
	})
}
