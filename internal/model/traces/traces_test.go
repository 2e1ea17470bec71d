package traces

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

type sink struct {
	steps  []Step
	missed uint64
}

func (s *sink) Take(step Step)  { s.steps = append(s.steps, step) }
func (s *sink) LostLead()       {}
func (s *sink) Missed(n uint64) { s.missed += n }

func scopeOf(watches ...Watch) *Scope {
	tap := &Tap{Now: time.Now}
	tap.Replace(watches)
	return tap.Of("")
}

func message(key, id, body string, headers amqp.Table) *Message {
	p := amqp.Properties{MessageID: id, Headers: headers}
	return &Message{RoutingKey: []byte(key), Properties: p.Append(nil), Body: []byte(body)}
}

func TestAFilterAllocatesNothingUnlessItMatches(t *testing.T) {
	m := message("dead", "7", "", amqp.Table{
		"text": "v", "number": int32(1234), "x-first-death-queue": "q", "x-first-death-reason": "expired",
		"x-death": []any{amqp.Table{"queue": "q", "reason": "expired", "routing-keys": []any{"shop.order"}}},
	})
	for f, want := range map[Filter]bool{
		{}: true, {Vhost: "other"}: false, {MessageID: "7"}: true, {MessageID: "8"}: false,
		{Header: "text"}: true, {Header: "other"}: false, {Header: "text", Value: "v"}: true, {Header: "text", Value: "w"}: false,
		{Header: "number", Value: "1234"}: true, {Header: "number", Value: "123"}: false,
		{RoutingKey: "dead"}: true, {RoutingKey: "shop.*"}: true, {MessageID: "7", RoutingKey: "#.bill"}: false,
	} {
		scope, got := scopeOf(Watch{Filter: f}), false
		allocations := testing.AllocsPerRun(5, func() { got = scope.Match(m) != nil })
		if got != want || (!want && allocations > 0) {
			t.Errorf("%+v gives %v with %v allocations, want %v", f, got, allocations, want)
		}
	}
}

func matchesWords(pattern, key []string) bool {
	switch {
	case len(pattern) == 0:
		return len(key) == 0
	case pattern[0] == "#":
		return matchesWords(pattern[1:], key) || (len(key) > 0 && matchesWords(pattern, key[1:]))
	}
	return len(key) > 0 && (pattern[0] == "*" || pattern[0] == key[0]) && matchesWords(pattern[1:], key[1:])
}

func TestPatternsMatchLikeTheModel(t *testing.T) {
	upToFour := func(words ...string) []string {
		all := words
		for i := 0; strings.Count(all[i], ".") < 3; i++ {
			for _, word := range words {
				all = append(all, all[i]+"."+word)
			}
		}
		return all
	}
	keys := upToFour("", "a", "ab")
	for _, pattern := range upToFour("", "a", "*", "#")[1:] {
		for _, key := range keys {
			words := strings.Split(key, ".")
			if key == "" {
				words = nil
			}
			if want := matchesWords(strings.Split(pattern, "."), words); MatchesKey(pattern, []byte(key)) != want {
				t.Fatalf("pattern %q and key %q: want %v", pattern, key, want)
			}
		}
	}
}

func TestDifferentMessagesHaveDifferentFingerprints(t *testing.T) {
	seen := map[uint64]bool{}
	for _, m := range []*Message{
		message("", "", "", nil), message("a", "", "", nil), message("", "a", "", nil), message("", "", "a", nil),
		message("", "", "b", nil), message("", "", "", amqp.Table{"h": "a"}), message("", "", "", amqp.Table{"h": "b"}),
	} {
		if seen[m.fingerprint()] {
			t.Errorf("%+v has the fingerprint of an earlier message, want its own", m)
		}
		seen[m.fingerprint()] = true
	}
}

func TestStepsAreBoundedAndHaveBodiesOnlyOnRequest(t *testing.T) {
	var with, without sink
	traced := scopeOf(Watch{Filter{Bodies: true}, &with}, Watch{Sink: &without}).Match(message("", "", strings.Repeat("x", MaxBody+1), nil))
	traced.Report(Step{Queues: make([]string, MaxNames+2)})
	if s := with.steps[0]; len(s.Body) != MaxBody || s.Size != MaxBody+1 || len(s.Queues) != MaxNames || s.MoreQueues != 2 {
		t.Errorf("the step has %d of %d bytes, and %d+%d queues, want both cut", len(s.Body), s.Size, len(s.Queues), s.MoreQueues)
	}
	if s := without.steps[0]; s.Body != nil || s.Properties == nil {
		t.Error("a trace without bodies got a body or no properties, want only the properties")
	}
	for range maxRemembered + 1 {
		traced.Remember()
	}
	traced.Forget()
	if !traced.Remember() || with.missed != 1 {
		t.Errorf("%d steps were missed, want only the one beyond the bound", with.missed)
	}
}

func TestACopyFitsItsConsumers(t *testing.T) {
	long := strings.Repeat("x", 255)
	for _, c := range []Copy{{Queue: long}, {Message: Message{Exchange: []byte(long)}}} {
		if len(c.Key()) != 255 {
			t.Errorf("the key has %d bytes, want 255", len(c.Key()))
		}
	}
	deep := amqp.Table{}
	for range amqp.MaxTableDepth - 1 {
		deep = amqp.Table{"t": deep}
	}
	c := Copy{Message: *message("", "", "", deep)}
	if _, fits := c.Encode("b1"); fits {
		t.Error("the deep copy fits, want it dropped")
	}
}

func FuzzMatchAndCopy(f *testing.F) {
	f.Add("#.a", []byte(message("", "7", "", amqp.Table{"h": true, "x-death": []any{amqp.Table{"routing-keys": []any{"a"}}, "b"}}).Properties))
	f.Fuzz(func(t *testing.T, pattern string, properties []byte) {
		c := Copy{Message: Message{Properties: properties}}
		if !c.Properties.Valid() {
			return
		}
		scopeOf(Watch{}, Watch{Filter: Filter{RoutingKey: pattern}}, Watch{Filter: Filter{Header: "h", Value: pattern}}).Match(&c.Message)
		if encoded, fits := c.Encode("b1"); fits && !encoded.Valid() {
			t.Errorf("the copy has the properties %x, want valid ones", encoded)
		}
	})
}
