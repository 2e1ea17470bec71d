package topology

import (
	"bytes"
	"strings"
)

// topicNode is a node of a topic exchange's trie. Each word of a pattern is an edge; the wildcards
// "*" and "#" have edges of their own. Equivalent patterns share a path. In a sequence of wildcards,
// only two things matter: how many are "*", and whether any is "#". So "#.*", "*.#" and "#.*.#" are
// equivalent.
type topicNode struct {
	leaf
	words      map[string]*topicNode
	star, hash *topicNode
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
	hash := false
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

func (n *topicNode) child(w patternWord) *topicNode {
	switch w.kind {
	case '*':
		return n.star
	case '#':
		return n.hash
	}
	return n.words[w.word]
}

func (n *topicNode) setChild(w patternWord, child *topicNode) {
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
			n.words = make(map[string]*topicNode)
		}
		n.words[w.word] = child
	}
}

func (n *topicNode) insert(b *binding) {
	for _, w := range splitPattern(b.key) {
		next := n.child(w)
		if next == nil {
			next = new(topicNode)
			n.setChild(w, next)
		}
		n = next
	}
	n.leaf.add(b)
}

// remove removes b, and prunes the nodes that become empty.
func (n *topicNode) remove(b *binding) {
	path := splitPattern(b.key)
	nodes := make([]*topicNode, 0, len(path)+1)
	nodes = append(nodes, n)
	for _, w := range path {
		n = n.child(w)
		nodes = append(nodes, n)
	}
	n.leaf.remove(b)
	for i := len(path) - 1; i >= 0 && nodes[i+1].bare(); i-- {
		nodes[i].setChild(path[i], nil)
	}
}

// bare reports whether the node has no bindings and no children.
func (n *topicNode) bare() bool {
	return n.empty() && len(n.words) == 0 && n.star == nil && n.hash == nil
}

// match visits the leaf of every pattern that matches key.
//
// It simulates a nondeterministic automaton: word by word, it keeps the set of nodes
// that the key so far can lead to. A recursive search would take exponential time on
// patterns like "#.a.#.a.#.a". A # node matches any number of words, so it stays in the set. Each
// later word may also lead to that node again, which would add it twice. To avoid such duplicates,
// the # nodes are kept in a separate set. Any other node is reached at most once, from its only
// parent.
func (n *topicNode) match(key []byte, w *walk) {
	var few, more [16]*topicNode
	current, following := append(few[:0], n), more[:0]
	var hashes smallSet[*topicNode]
	if n.hash != nil {
		hashes.add(n.hash)
	}
	for rest, left := key, len(key) > 0; left && len(current)+hashes.len() > 0; {
		var word []byte
		word, rest, left = bytes.Cut(rest, dot)
		following = following[:0]
		for _, node := range current {
			following = node.step(word, following)
		}
		for i := range hashes.len() {
			following = hashes.at(i).step(word, following)
		}
		for _, node := range following {
			if node.hash != nil {
				hashes.add(node.hash)
			}
		}
		current, following = following, current
	}
	for _, node := range current {
		node.visit(w)
	}
	for i := range hashes.len() {
		hashes.at(i).visit(w)
	}
}

var dot = []byte{'.'}

// step appends to dst the nodes that a word leads to from n.
func (n *topicNode) step(word []byte, dst []*topicNode) []*topicNode {
	if next := n.words[string(word)]; next != nil {
		dst = append(dst, next)
	}
	if n.star != nil {
		dst = append(dst, n.star)
	}
	return dst
}
