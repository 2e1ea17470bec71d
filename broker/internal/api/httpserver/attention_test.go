package httpserver

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestDelayedMessagesAreCountedAndNeedNoAttention(t *testing.T) {
	f := newFake()
	s := newServer(f)
	start := time.Now().Add(-10 * time.Minute)
	f.queueList = []apitypes.Queue{{Vhost: "/", Name: "empty", State: "running"}, {Vhost: "/", Name: "later", State: "running", NextDue: 7}}
	for i := range 60 {
		f.queueList[1].Delayed++
		s.sampler.Sample(t.Context(), start.Add(time.Duration(i)*5*time.Second))
	}
	q := get[object](t, s, "/api/queues?page=1&sort=messages_delayed&sort_reverse=true")["items"].([]any)[0].(object)
	got := fmt.Sprintf("%v %v %v %v %v %v", q["name"], q["messages"], q["messages_ready"], q["messages_delayed"], q["next_delayed_at"], q["attention"])
	if want := "later 60 0 60 7 <nil>"; got != want {
		t.Errorf("the first queue's name, messages, ready, delayed, next time and attention are %s, want %s", got, want)
	}
}

func TestAReaderThatIsBehindIsNamedOnce(t *testing.T) {
	f := newFake()
	s := newServer(f)
	f.queueList = []apitypes.Queue{{Vhost: "/", Name: "s", Type: "stream", State: "running"}}
	f.clientCases = apitypes.ClientCases{apitypes.ReasonReaderBehind: {
		{Vhost: "/", Queue: "s", Reader: "slow", Messages: 9},
		{Vhost: "/", Queue: "s", Reader: "slow", Messages: 8, Channel: &apitypes.ChannelDetails{}},
		{Vhost: "/", Queue: "s", Reader: "gone", Messages: 7},
	}}
	s.sampler.Sample(t.Context(), time.Now())
	var got []string
	for _, a := range get[[]apitypes.Attention](t, s, "/api/attention") {
		for _, c := range a.Cases {
			got = append(got, fmt.Sprint(a.Reason, " ", c.Reader, " ", c.Messages))
		}
	}
	if want := []string{"reader_behind slow 8", "reader_behind gone 7"}; !slices.Equal(got, want) {
		t.Errorf("got the cases %q, want %q", got, want)
	}
}

// Queues that need attention are listed first, in order of urgency. A filter selects only these queues.
func TestQueuesThatNeedAttentionComeFirst(t *testing.T) {
	f := newFake()
	s := newServer(f)
	start := time.Now().Add(-10 * time.Minute)
	f.queueList = []apitypes.Queue{
		{Vhost: "/", Name: "busy", State: "running", Ready: 100, Consumers: 1},
		{Vhost: "/", Name: "down", State: "down"},
		{Vhost: "/", Name: "empty", State: "running"},
		{Vhost: "/", Name: "forgotten", State: "running", Ready: 7},
		{Vhost: "/", Name: "full", State: "running", Ready: 95, Consumers: 1, Arguments: map[string]any{"x-max-length": uint32(100)}},
		{Vhost: "/", Name: "growing", State: "running", Ready: 1, Consumers: 1},
		{Vhost: "/", Name: "old", State: "running", Ready: 1, Consumers: 1, Oldest: start.Add(-2 * time.Hour)},
		{Vhost: "/", Name: "policed", State: "running", Ready: 9, BytesReady: 950, Consumers: 1, Effective: map[string]any{"max-length-bytes": int64(1000)}},
	}
	for i := range 60 {
		f.queueList[5].Ready++
		f.queueList[0].Ready = 100 + uint64(i%7) // This queue fluctuates without growing.
		s.sampler.Sample(t.Context(), start.Add(time.Duration(i)*5*time.Second))
	}
	var got []string
	for _, q := range get[object](t, s, "/api/queues?page=1&sort=attention")["items"].([]any) {
		got = append(got, fmt.Sprint(q.(object)["name"], " ", q.(object)["attention"]))
	}
	want := []string{
		"down [unavailable]", "full [near_limit]", "policed [near_limit]", "growing [growing]", "forgotten [no_consumers]", "old [old_messages]",
		"busy <nil>", "empty <nil>",
	}
	if !slices.Equal(got, want) {
		t.Errorf("queues sorted by attention = %q, want %q", got, want)
	}
	if p := get[object](t, s, "/api/queues?page=1&attention=true&page_size=2"); p["filtered_count"] != 6.0 || p["total_count"] != 8.0 {
		t.Errorf("the filtered page is %v, want 6 of 8 queues", p)
	}
	if p := get[object](t, s, "/api/queues?page=1&page_size=1&sort=oldest_message_age&sort_reverse=true&attention=true"); p["items"].([]any)[0].(object)["name"] != "old" {
		t.Errorf("the page by message age is %v, want the queue 'old' first", p)
	}
}

func TestBrokersThatAreNotWellNeedAttention(t *testing.T) {
	f := newFake()
	f.cluster.Brokers = []apitypes.Broker{
		{Name: "b1"},
		{Name: "b2", Health: &apitypes.Health{State: apitypes.Sick, Cause: apitypes.CauseNetwork}},
		{Name: "b3", Health: &apitypes.Health{State: apitypes.Stalled, Cause: apitypes.CauseDisk}},
		{Name: "b4", Health: &apitypes.Health{State: apitypes.Recovering, Cause: apitypes.CauseLag}},
	}
	var got []string
	for _, a := range get[[]apitypes.Attention](t, newServer(f), "/api/attention") {
		for _, c := range a.Cases {
			got = append(got, fmt.Sprint(a.Reason, " ", a.Count, " ", c.Broker, " ", c.Cause))
		}
	}
	if want := []string{"stalled 1 b3 disk", "sick 2 b2 network", "sick 2 b4 lag"}; !slices.Equal(got, want) {
		t.Errorf("got the cases %q, want %q", got, want)
	}
}

func TestAHeldLevelNeedsAttentionOnceAllBrokersCouldGoOn(t *testing.T) {
	features := []string{"encryption"}
	for _, c := range []struct {
		upgrade apitypes.Upgrade
		want    bool
	}{
		{apitypes.Upgrade{Held: true, Features: features}, true},
		{apitypes.Upgrade{Held: true, Features: features, Brokers: []string{"b2"}}, false},
		{apitypes.Upgrade{Held: true}, false}, // The hold is for the next upgrade.
		{apitypes.Upgrade{Features: features}, false},
	} {
		f := newFake()
		f.cluster.Upgrade = &c.upgrade
		found := get[[]apitypes.Attention](t, newServer(f), "/api/attention")
		if got := len(found) == 1 && found[0].Reason == apitypes.ReasonLevelHeld && found[0].Cases != nil; got != c.want {
			t.Errorf("%+v has the findings %+v, want level_held: %v", c.upgrade, found, c.want)
		}
	}
}
