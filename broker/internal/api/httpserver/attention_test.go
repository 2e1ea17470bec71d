package httpserver

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

func TestDelayedMessagesAreCountedAndNeedNoAttention(t *testing.T) {
	f := newFake()
	s := newServer(f)
	start := time.Now().Add(-10 * time.Minute)
	f.queueList = []apitypes.Queue{{Vhost: "/", Name: "empty", State: "running"}, {Vhost: "/", Name: "later", State: "running", NextDue: 7}}
	for i := range 60 {
		f.queueList[1].Delayed++
		s.rates.sample(t.Context(), start.Add(time.Duration(i)*5*time.Second))
	}
	q := get[object](t, s, "/api/queues?page=1&sort=messages_delayed&sort_reverse=true")["items"].([]any)[0].(object)
	got := fmt.Sprintf("%v %v %v %v %v %v", q["name"], q["messages"], q["messages_ready"], q["messages_delayed"], q["next_delayed_at"], q["attention"])
	if want := "later 60 0 60 7 <nil>"; got != want {
		t.Errorf("the first queue's name, messages, ready, delayed, next time and attention are %s, want %s", got, want)
	}
}

func TestDelayedMessagesFillOnlyAQueueThatRefusesPublishes(t *testing.T) {
	for overflow, want := range map[string]attention{"drop-head": 0, "reject-publish": nearLimit, "reject-publish-dlx": nearLimit} {
		q := apitypes.Queue{Delayed: 10, Arguments: map[string]any{"x-max-length": int64(10)}, Effective: map[string]any{"overflow": overflow}}
		if got := attentionOf(&q, time.Now()); got != want {
			t.Errorf("with %s, the reasons are %v, want %v", overflow, got.names(), want.names())
		}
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
		s.rates.sample(t.Context(), start.Add(time.Duration(i)*5*time.Second))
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

func TestAQueueNeedsAttentionForAWhileAfterItDiscards(t *testing.T) {
	f := newFake()
	s := newServer(f)
	now := time.Now().Add(-time.Hour)
	f.queueList = []apitypes.Queue{
		{Vhost: "/", Name: "q", Members: []string{"b1", "b2"}},
		{Vhost: "/", Name: "sink", Arguments: map[string]any{"x-max-length": int64(0)}},
	}
	for _, step := range []struct {
		name  string
		after time.Duration
		total figures.Discarded
		want  string
	}{
		{"the counts are older than the broker", 0, figures.Discarded{figures.Cycle: 100}, ""},
		{"they rise", time.Minute, figures.Discarded{figures.Cycle: 101, figures.NoRoute: 5}, "discarding q 6 no_route"},
		{"they rise again", time.Minute, figures.Discarded{figures.Cycle: 103, figures.NoRoute: 5}, "discarding q 8 cycle"},
		{"they rest", discardMemory, figures.Discarded{figures.Cycle: 103, figures.NoRoute: 5}, "discarding q 8 cycle"},
		{"they rest for long", time.Second, figures.Discarded{figures.Cycle: 103, figures.NoRoute: 5}, ""},
		{"the queue is declared again", time.Second, figures.Discarded{figures.Cycle: 2}, "discarding q 2 cycle"},
	} {
		f.queueList[0].Discarded, now = step.total, now.Add(step.after)
		f.queueList[1].Discarded[figures.NoDeadLetterExchange]++
		s.rates.sample(t.Context(), now)
		got := ""
		for _, a := range get[[]apitypes.Attention](t, s, "/api/attention") {
			for _, c := range a.Cases {
				got += fmt.Sprintf("%s %s %d %s", a.Reason, c.Queue, c.Messages, c.Cause)
			}
		}
		if got != step.want {
			t.Errorf("%s: the findings are %q, want %q", step.name, got, step.want)
		}
	}
}

func TestDiscardsBeforeTheFirstSampleOfASingleBrokerNeedAttention(t *testing.T) {
	f := newFake()
	s := newServer(f)
	f.queueList = []apitypes.Queue{{Vhost: "/", Name: "q", Members: []string{"b1"}}}
	f.queueList[0].Discarded[figures.NoRoute] = 3
	s.rates.sample(t.Context(), time.Now())
	if got := get[[]apitypes.Attention](t, s, "/api/attention"); len(got) != 1 || got[0].Cases[0].Messages != 3 {
		t.Errorf("the findings are %+v, want one with 3 discarded messages", got)
	}
}

func TestWaitingDeadLettersGetTheAdviceToRetry(t *testing.T) {
	f := newFake()
	s := newServer(f)
	for _, dead := range []bool{false, true} {
		f.queueList = []apitypes.Queue{{Vhost: "/", Name: "q", Ready: 1, GetsDeadLetters: dead}}
		s.rates.sample(t.Context(), time.Now())
		a := get[[]apitypes.Attention](t, s, "/api/attention")[0]
		if a.Cases[0].DeadLetters != dead || strings.Contains(a.Advice, "retry") != dead || strings.Contains(a.Advice, "purge") == dead {
			t.Errorf("with dead letters = %v the finding is %+v, want a retry for dead letters and otherwise a purge", dead, a)
		}
	}
}
