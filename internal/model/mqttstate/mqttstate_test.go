package mqttstate

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

func words(t *rapid.T, from ...string) string {
	return strings.Join(rapid.SliceOfN(rapid.SampledFrom(from), 1, 3).Draw(t, "words"), ".")
}

func drawKey(t *rapid.T) string { return words(t, "a", "b", "", "*") }

func drawPattern(t *rapid.T) string {
	key := drawKey(t)
	return rapid.SampledFrom([]string{key, key + ".#", "#"}).Draw(t, "pattern")
}

func matches(pattern, key []string) bool {
	if len(pattern) == 0 || pattern[0] == "#" || len(key) == 0 {
		return len(pattern)+len(key) == 0 || (len(pattern) > 0 && pattern[0] == "#")
	}
	return (pattern[0] == "*" || pattern[0] == key[0]) && matches(pattern[1:], key[1:])
}

// twins holds a tree and a map with the same names. Each value is its own name.
type twins struct {
	tree  Tree[string]
	names map[string]bool
}

func (w *twins) change(t *rapid.T, name string) {
	if rapid.Bool().Draw(t, "puts") {
		w.tree.Put(name, name)
		w.names[name] = true
	} else {
		w.tree.Delete(name)
		delete(w.names, name)
	}
	if _, found := w.tree.Get(name); found != w.names[name] {
		t.Fatalf("Get(%q) returned %t, want %t", name, found, w.names[name])
	}
}

func split(name string) []string { return strings.Split(name, ".") }

func byWords(a, b string) int { return slices.Compare(split(a), split(b)) }

func (w *twins) expect(t *rapid.T, got []string, isWanted func(name []string) bool) {
	want := slices.DeleteFunc(slices.SortedFunc(maps.Keys(w.names), byWords), func(name string) bool { return !isWanted(split(name)) })
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestTreeBehavesAsItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		patterns := &twins{names: map[string]bool{}}
		for range 50 {
			patterns.change(t, drawPattern(t))
			key := words(t, "a", "b", "", "*", "#")
			var visited []string
			patterns.tree.VisitPatterns(key, func(name string) { visited = append(visited, name) })
			slices.SortFunc(visited, byWords)
			patterns.expect(t, visited, func(pattern []string) bool { return matches(pattern, split(key)) })
		}
		for name := range patterns.names {
			patterns.tree.Delete(name)
		}
		if len(patterns.tree.children) > 0 {
			t.Fatalf("an empty tree has the nodes %v, want none", patterns.tree.children)
		}
	})
}

func TestOnlyTheHolderChangesASession(t *testing.T) {
	var s State
	whole := Session{"c", Holder{1, "b1", true, 2, 3}, []byte("will"), 4, []byte("filters"), []byte("flights"), Login{}, ""}
	other := Session{Client: "c", Holder: Holder{ID: 5}, Flights: []byte("more")}
	for i, step := range []struct {
		change  Change
		applied bool
		want    string
	}{
		{Change{1, AllParts, whole}, false, "none"},
		{Change{0, AllParts, whole}, true, "{1 b1 true 2 3} will 4 filters flights"},
		{Change{0, AllParts, other}, false, "{1 b1 true 2 3} will 4 filters flights"},
		{Change{1, FlightsPart | WillPart, other}, true, "{1 b1 true 2 3}  0 filters more"},
		{Change{1, HolderPart, other}, true, "{5  false 0 0}  0 filters more"},
		{Change{1, 0, other}, false, "{5  false 0 0}  0 filters more"},
		{Change{5, 0, other}, true, "none"},
	} {
		r := varint.NewReader(step.change.Append(nil))
		change := ParseChange(&r)
		applied, got, usage := s.Apply(&change), "none", Usage{}
		if now := s.Session("c"); now != nil {
			got = fmt.Sprintf("%v %s %d %s %s", now.Holder, now.Will, now.WillDelay, now.Subscriptions, now.Flights)
			usage = Usage{Sessions: 1, SessionBytes: now.Size()}
			if now.Expiry > 0 {
				usage.PersistentBytes = now.Size()
			}
		}
		if applied != step.applied || got != step.want || s.Usage() != usage || r.Len() > 0 {
			t.Fatalf("step %d: got %t, %q and %v, want %t, %q and %v", i, applied, got, s.Usage(), step.applied, step.want, usage)
		}
	}
}

func TestReplacedMessagesLeaveNoUsage(t *testing.T) {
	var s State
	last := &Retained{Key: "a.b", Expires: 10, Message: []byte("last")}
	for _, m := range []*Retained{{Key: "a.b", Message: []byte("the first")}, {Key: "c", Message: []byte("x")}, last, {Key: "c"}, {Key: "d"}} {
		s.Retain(m)
	}
	s.Expire(9)
	if want := (Usage{Retained: 1, RetainedBytes: last.Size()}); s.Usage() != want {
		t.Errorf("got %v, want %v", s.Usage(), want)
	}
	s.Expire(10)
	if s.Usage() != (Usage{}) || s.RetainedAt("a.b") != nil {
		t.Errorf("got %v after the last message's expiry, want nothing", s.Usage())
	}
}
