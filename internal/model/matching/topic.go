// Package matching matches routing keys against the patterns of topic exchanges, and headers against the arguments
// of headers exchanges' bindings. It knows no queues or exchanges. Matching a typical message allocates nothing.
package matching

import (
	"bytes"
	"strings"
)

// TopicTrie holds a value for each pattern of a topic exchange. The zero value is an empty trie.
//
// Each node is a TopicTrie itself. Each word of a pattern is an edge; the wildcards
// "*" and "#" have edges of their own. Equivalent patterns share a path. In a sequence of wildcards,
// only two things matter: how many are "*", and whether any is "#". So "#.*", "*.#" and "#.*.#" are
// equivalent.
type TopicTrie[V any] struct {
	value      V
	words      map[string]*TopicTrie[V]
	star, hash *TopicTrie[V]
}

// patternWord is an edge of the trie.
type patternWord struct {
	kind byte // '*', '#', or 0 for a word
	word string
}

// splitPattern splits a pattern into words. Each run of wildcards gets its normal form: first all
// the "*" words, then at most one "#". An empty pattern has no words, like an empty key. The pattern
// "a." has two words.
func splitPattern(pattern string) []patternWord {
	if pattern == "" {
		return nil
	}
	var path []patternWord
	hash := false // The current run of wildcards has a "#", which is appended when the run ends.
	for word := range strings.SplitSeq(pattern, ".") {
		switch word {
		case "#":
			hash = true
			continue
		case "*":
			path = append(path, patternWord{kind: '*'})
			continue
		}
		if hash {
			path = append(path, patternWord{kind: '#'})
			hash = false
		}
		path = append(path, patternWord{word: word})
	}
	if hash {
		path = append(path, patternWord{kind: '#'})
	}
	return path
}

func (n *TopicTrie[V]) child(w patternWord) *TopicTrie[V] {
	switch w.kind {
	case '*':
		return n.star
	case '#':
		return n.hash
	}
	return n.words[w.word]
}

func (n *TopicTrie[V]) setChild(w patternWord, child *TopicTrie[V]) {
	switch w.kind {
	case '*':
		n.star = child
	case '#':
		n.hash = child
	default:
		if child == nil {
			delete(n.words, w.word)
			return
		}
		if n.words == nil {
			n.words = make(map[string]*TopicTrie[V])
		}
		n.words[w.word] = child
	}
}

// Insert returns the value of a pattern, for the caller to change. A new pattern has the zero value.
func (n *TopicTrie[V]) Insert(pattern string) *V {
	for _, w := range splitPattern(pattern) {
		next := n.child(w)
		if next == nil {
			next = new(TopicTrie[V])
			n.setChild(w, next)
		}
		n = next
	}
	return &n.value
}

// Remove calls the function "remove" with a pattern's value, so that the caller can take something out of that
// value. Then it prunes the nodes that have become empty: see IsEmpty.
// REQUIRES: the pattern was inserted.
func (n *TopicTrie[V]) Remove(pattern string, remove func(*V), isEmpty func(*V) bool) {
	path := splitPattern(pattern)
	nodes := make([]*TopicTrie[V], 0, len(path)+1)
	nodes = append(nodes, n)
	for _, w := range path {
		n = n.child(w)
		nodes = append(nodes, n)
	}
	remove(&n.value)
	for i := len(path); i > 0 && nodes[i].IsEmpty(isEmpty); i-- {
		nodes[i-1].setChild(path[i-1], nil)
	}
}

// IsEmpty reports whether the node has no children, and isEmpty is true for its value.
func (n *TopicTrie[V]) IsEmpty(isEmpty func(*V) bool) bool {
	return isEmpty(&n.value) && len(n.words) == 0 && n.star == nil && n.hash == nil
}

// Match visits the value of every pattern that matches key. It may also visit zero values.
//
// It simulates a nondeterministic automaton: word by word, it keeps the set of nodes
// that the key so far can lead to. A recursive search would take exponential time on
// patterns like "#.a.#.a.#.a". A # node matches any number of words, so it stays in the set. Each
// later word may also lead to that node again, which would add it twice. To avoid such duplicates,
// the # nodes are kept in a separate set. Any other node is reached at most once, from its only
// parent.
func (n *TopicTrie[V]) Match(key []byte, visit func(*V)) {
	var bufferA, bufferB [16]*TopicTrie[V] // These keep small sets on the stack.
	// current holds the nodes that the words so far lead to, and following collects those for the next word.
	current, following := append(bufferA[:0], n), bufferB[:0]
	var hashes SmallSet[*TopicTrie[V]]
	if n.hash != nil {
		hashes.Add(n.hash)
	}
	rest, hasMoreWords := key, len(key) > 0
	for hasMoreWords && len(current)+hashes.Len() > 0 {
		var word []byte
		word, rest, hasMoreWords = bytes.Cut(rest, dot)
		following = following[:0]
		for _, node := range current {
			following = node.step(word, following)
		}
		for i := range hashes.Len() {
			following = hashes.At(i).step(word, following)
		}
		// A # also matches no word at all, so reaching a node reaches its # child too.
		for _, node := range following {
			if node.hash != nil {
				hashes.Add(node.hash)
			}
		}
		current, following = following, current
	}
	for _, node := range current {
		visit(&node.value)
	}
	for i := range hashes.Len() {
		visit(&hashes.At(i).value)
	}
}

var dot = []byte{'.'}

// step appends to dst the nodes that a word leads to from n.
func (n *TopicTrie[V]) step(word []byte, dst []*TopicTrie[V]) []*TopicTrie[V] {
	if next := n.words[string(word)]; next != nil {
		dst = append(dst, next)
	}
	if n.star != nil {
		dst = append(dst, n.star)
	}
	return dst
}
