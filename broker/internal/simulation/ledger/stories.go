package ledger

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// JudgeStories compares a trace of all messages, with their bodies, with what the clients have done. A story must have no
// step that they contradict, and must show a gap if it lacks one that they have seen. Call it at the run's end.
//
// A promised message may lack its story only for a gap of the trace. A gap with a number of steps explains at most that
// many stories. A gap without one comes from a broker's trouble, so it explains only the messages that met some.
func (l *Ledger) JudgeStories(stories []apitypes.Story, gaps []apitypes.TraceGap) {
	defer l.lock()()
	byName := map[string][]apitypes.Story{} // A repeated message has several.
	for _, story := range stories {
		name, _, _ := strings.Cut(story.Payload, " ")
		byName[name] = append(byName[name], story)
	}
	dropped, hasUncounted := uint64(0), false
	for _, g := range gaps {
		dropped += g.Steps
		hasUncounted = hasUncounted || g.Steps == 0
	}
	troubles := l.troubles()
	for _, m := range l.messages {
		told := byName[m.String()]
		switch {
		case len(told) > 0, !m.promised:
		case hasUncounted && slices.ContainsFunc(troubles, period{m.sent, m.promisedAt + storeTime}.overlaps):
		case dropped > 0:
			dropped--
		default:
			l.broken(m, "the trace has neither a story of %v nor a gap that explains it", m)
		}
		for q, f := range m.fates {
			if q.IsNamedAlike && q.Link == nil && len(told) > 0 {
				l.judgeStay(m, q, f, told)
			}
		}
	}
}

func (l *Ledger) judgeStay(m *Message, q *Queue, f *fate, stories []apitypes.Story) {
	steps, showsGap := map[string]int{}, false
	for _, story := range stories {
		showsGap = showsGap || len(story.Gaps) > 0
		for _, step := range story.Steps {
			if step.Queue == q.Name && step.Reason != "no_ack" && step.Reason != "duplicate" {
				steps[step.Kind]++
			}
		}
	}
	for kind, isTrue := range map[string]bool{"acked": f.acked, "rejected": f.rejected, "dead_lettered": f.rejected, "discarded": f.rejected} {
		if steps[kind] > 0 && !isTrue {
			l.broken(m, "the story of %v has the false step %q in %s", m, kind, q.Name)
		}
	}
	if steps["delivered"] < len(f.arrivals) && !showsGap {
		l.broken(m, "the story of %v has %d of %d deliveries from %s, and shows no gap", m, steps["delivered"], len(f.arrivals), q.Name)
	}
}
