package mqttstate

import "strings"

// Tree maps patterns of routing keys to values. Dots separate the words. In a pattern, "*" stands for one
// word, and a final "#" for any number. The zero value is empty.
type Tree[V any] struct {
	value    V
	has      bool
	children map[string]*Tree[V]
}

// Get returns the value of exactly this pattern.
func (t *Tree[V]) Get(key string) (v V, found bool) {
	for word := range strings.SplitSeq(key, ".") {
		if t = t.children[word]; t == nil {
			return v, false
		}
	}
	return t.value, t.has
}

// Put sets a value.
func (t *Tree[V]) Put(key string, v V) {
	for word := range strings.SplitSeq(key, ".") {
		if t.children == nil {
			t.children = make(map[string]*Tree[V])
		}
		if t.children[word] == nil {
			t.children[strings.Clone(word)] = new(Tree[V])
		}
		t = t.children[word]
	}
	t.value, t.has = v, true
}

// Delete removes a value, and the nodes that only led to it.
func (t *Tree[V]) Delete(key string) {
	word, rest, more := strings.Cut(key, ".")
	child := t.children[word]
	switch {
	case child == nil:
		return
	case more:
		child.Delete(rest)
	default:
		*child = Tree[V]{children: child.children}
	}
	if !child.has && len(child.children) == 0 {
		delete(t.children, word)
	}
}

// VisitPatterns calls f with the value of each pattern that matches a key.
func (t *Tree[V]) VisitPatterns(key string, f func(V)) { t.visit(key, true, f) }

// visit matches the remaining words of a key against the patterns below t. more is false if no word remains. An empty
// key can't say that, because a word may be empty.
func (t *Tree[V]) visit(key string, more bool, f func(V)) {
	if t == nil {
		return
	}
	if rest := t.children["#"]; rest != nil && rest.has {
		f(rest.value)
	}
	if !more {
		if t.has {
			f(t.value)
		}
		return
	}
	word, key, more := strings.Cut(key, ".")
	t.children["*"].visit(key, more, f)
	if word != "*" && word != "#" { // The children with these two names were handled above.
		t.children[word].visit(key, more, f)
	}
}
