package sampling

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

func TestDelayedMessagesFillOnlyAQueueThatRefusesPublishes(t *testing.T) {
	for overflow, want := range map[string]attention{"drop-head": 0, "reject-publish": nearLimit, "reject-publish-dlx": nearLimit} {
		q := apitypes.Queue{Delayed: 10, Arguments: map[string]any{"x-max-length": int64(10)}, Effective: map[string]any{"overflow": overflow}}
		if got := attentionOf(&q, time.Now()); got != want {
			t.Errorf("with %s, the reasons are %v, want %v", overflow, got.names(), want.names())
		}
	}
}

func TestAQueueNeedsAttentionForAWhileAfterItDiscards(t *testing.T) {
	s, f := newSampler()
	now := time.Now().Add(-time.Hour)
	f.queues = []apitypes.Queue{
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
		f.queues[0].Discarded, now = step.total, now.Add(step.after)
		f.queues[1].Discarded[figures.NoDeadLetterExchange]++
		s.Sample(t.Context(), now)
		got := ""
		for _, a := range s.Attention(map[string]bool{"/": true}) {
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
	s, f := newSampler()
	f.queues = []apitypes.Queue{{Vhost: "/", Name: "q", Members: []string{"b1"}}}
	f.queues[0].Discarded[figures.NoRoute] = 3
	s.Sample(t.Context(), time.Now())
	if got := s.Attention(map[string]bool{"/": true}); len(got) != 1 || got[0].Cases[0].Messages != 3 {
		t.Errorf("the findings are %+v, want one with 3 discarded messages", got)
	}
}

func TestWaitingDeadLettersGetTheAdviceToRetry(t *testing.T) {
	s, f := newSampler()
	for _, dead := range []bool{false, true} {
		f.queues = []apitypes.Queue{{Vhost: "/", Name: "q", Ready: 1, GetsDeadLetters: dead}}
		s.Sample(t.Context(), time.Now())
		a := s.Attention(map[string]bool{"/": true})[0]
		if a.Cases[0].DeadLetters != dead || strings.Contains(a.Advice, "retry") != dead || strings.Contains(a.Advice, "purge") == dead {
			t.Errorf("with dead letters = %v the finding is %+v, want a retry for dead letters and otherwise a purge", dead, a)
		}
	}
}

func TestAttentionCountsAllCasesAndListsTheLargest(t *testing.T) {
	s, f := newSampler()
	f.queues = nil
	for i := range 100 {
		f.queues = append(f.queues, apitypes.Queue{Vhost: "/", Name: fmt.Sprint("q", i), Ready: uint64(i + 1)})
	}
	s.Sample(t.Context(), time.Now())
	a := s.Attention(map[string]bool{"/": true})[0]
	if a.Count != 100 || len(a.Cases) != maxShownCases || a.Cases[0].Queue != "q99" || a.Cases[maxShownCases-1].Queue != "q80" || a.Advice == "" {
		t.Errorf("the finding is %+v, want advice, 100 cases, and the queues q99 to q80", a)
	}
	for _, reason := range attentionNames {
		if !slices.ContainsFunc(advice, func(a apitypes.Attention) bool { return a.Reason == reason }) {
			t.Errorf("the reason %s has no advice, want some", reason)
		}
	}
}
