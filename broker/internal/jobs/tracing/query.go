package tracing

import (
	"bytes"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// maxStories bounds the stories of one answer.
const maxStories = 100

// Query selects the messages that have a step which meets all conditions. A zero field is no condition.
type Query struct {
	apitypes.TraceFilter
	Kind         traces.Kind
	Queue        string
	Since, Until time.Time
	// From and Before select steps by their positions (offsets) in the trace's stream: From <= position < Before.
	From, Before uint64
	// Recent searches only the stream's newest steps, as many as the constant recentSteps says, so that the search
	// is quick.
	Recent bool
	Count  int // the most stories to return
}

func (q *Query) check() error {
	settling := []traces.Kind{traces.Acked, traces.Requeued, traces.Rejected, traces.Withheld}
	kinds := append([]traces.Kind{
		traces.Published, traces.Unroutable, traces.Refused, traces.Delivered, traces.DeadLettered, traces.Discarded, traces.WasMoved,
	}, settling...)
	switch {
	case q.Count < 1 || q.Count > maxStories:
		return apitypes.Invalid("count: want 1 to %d", maxStories)
	case q.Kind != "" && !slices.Contains(kinds, q.Kind):
		return apitypes.Invalid("step: want one of %v", kinds)
	case q.Header != "" && slices.Contains(settling, q.Kind):
		return apitypes.Invalid("the step '%s' records no headers: search by the header alone", q.Kind)
	}
	return checkFilter(q.TraceFilter)
}

// needles returns texts that each matching record contains. Looking for them is far cheaper than parsing.
func (q *Query) needles() (all [][]byte) {
	all = traces.PartsOfID(q.MessageID) // the parts that all spellings of the id have in common
	for _, text := range []string{q.Value, string(q.Kind), q.Queue, q.Header} {
		if text != "" {
			all = append(all, []byte(text))
		}
	}
	// RoutingKey is a topic pattern. A matching key contains each of its literal words.
	isSpecial := func(r rune) bool { return r == '.' || r == '*' || r == '#' }
	return append(all, bytes.FieldsFunc([]byte(q.RoutingKey), isSpecial)...)
}

func (q *Query) matches(r *record) bool {
	switch {
	case r.isMark(),
		q.MessageID != "" && !q.matchesID(r),
		q.Kind != "" && r.Kind != q.Kind,
		q.Queue != "" && r.Queue != q.Queue && !slices.Contains(r.Queues, q.Queue),
		r.Time.Before(q.Since),
		!q.Until.IsZero() && r.Time.After(q.Until):
		return false
	}
	return q.matchesKey(r) && q.matchesHeader(r)
}

// matchesID compares the message id. With AnyID it also tries the step's other ids, such as the correlation id.
func (q *Query) matchesID(r *record) bool {
	return r.MessageID == q.MessageID || (q.AnyID && r.IDs().Include(q.MessageID))
}

// matchesKey also tries FirstKey, the key that the message had before dead-lettering changed it.
func (q *Query) matchesKey(r *record) bool {
	return q.RoutingKey == "" || traces.MatchesKey(q.RoutingKey, []byte(r.RoutingKey)) ||
		(r.FirstKey != "" && traces.MatchesKey(q.RoutingKey, []byte(r.FirstKey)))
}

func (q *Query) matchesHeader(r *record) bool {
	if q.Header == "" {
		return true
	}
	for name, value := range r.allHeaders() {
		if string(name) == q.Header {
			return q.Value == "" || string(value) == q.Value
		}
	}
	return false
}
