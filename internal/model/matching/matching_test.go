package matching

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestATrieVisitsEachMatchingPatternOnce(t *testing.T) {
	var trie TopicTrie[[]string]
	for _, pattern := range []string{"a.*.b", "#.a.#", "a.*", "b.#"} {
		*trie.Insert(pattern) = []string{pattern}
	}
	var got []string
	trie.Match([]byte("a.a.b"), func(patterns *[]string) { got = append(got, *patterns...) })
	slices.Sort(got)
	if want := []string{"#.a.#", "a.*.b"}; !slices.Equal(got, want) {
		t.Errorf("the key matches %q, want %q", got, want)
	}
}

func TestHeadersMatchByValueOrByPresence(t *testing.T) {
	wanted := ParseHeaders(amqp.Table{"n": int8(1), "present": nil, "x-ignored": true})
	if !wanted.AllIn(amqp.Table{"n": 1.0, "present": "any"}) || wanted.AllIn(amqp.Table{"n": 1.0}) {
		t.Error("want a match only with both headers")
	}
	if wanted.Pairs[0].Key() != string(AppendKey(nil, "n", 1.0)) || wanted.Pairs[1].Key() != string(AppendKey(nil, "present", nil)) {
		t.Error("a header has another key than the pair that asks for it, want the same")
	}
}
