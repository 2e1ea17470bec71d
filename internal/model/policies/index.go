package policies

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

// maxLiteral is the maximum length of a literal in a policyIndex, in bytes. It bounds the number of
// look-ups for each byte of a name.
const maxLiteral = 32

// policyIndex finds the policies for a name without trying every pattern. It stores each policy
// under a literal: a text that must occur in a name for the pattern to match ("orders." for
// `^orders\.`). To find the policies, it looks up the substrings of the name. Patterns without such
// a literal are stored under "", and tried for every name.
type policyIndex struct {
	byLiteral map[string][]*policy // each list in the order of comparePolicies
	lengths   [maxLiteral + 1]int  // how many policies have a literal of each length
}

// comparePolicies orders policies by precedence, highest first.
func comparePolicies(a, b *policy) int {
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), strings.Compare(a.Name, b.Name))
}

// literalOf returns the literal under which a pattern is indexed. It keeps only the end of a long
// literal, because names often share a prefix.
func literalOf(m *pattern.Matcher) string {
	text := m.Literal()
	return text[max(0, len(text)-maxLiteral):]
}

func (x *policyIndex) add(p *policy) {
	if x.byLiteral == nil {
		x.byLiteral = make(map[string][]*policy)
	}
	text := p.literal
	at, _ := slices.BinarySearchFunc(x.byLiteral[text], p, comparePolicies)
	x.byLiteral[text] = slices.Insert(x.byLiteral[text], at, p)
	x.lengths[len(text)]++
}

// remove removes p. REQUIRES: p was added.
func (x *policyIndex) remove(p *policy) {
	text := p.literal
	x.byLiteral[text] = slices.DeleteFunc(x.byLiteral[text], func(other *policy) bool { return other == p })
	if len(x.byLiteral[text]) == 0 {
		delete(x.byLiteral, text)
	}
	x.lengths[len(text)]--
}

// candidates calls visit once for each policy whose literal occurs in name.
func (x *policyIndex) candidates(name string, visit func(*policy)) {
	// For each length, try the substrings of that length. Stop early once all policies with a literal of that
	// length have been visited.
	for length, unvisited := range &x.lengths {
		for at := 0; unvisited > 0 && at+length <= len(name); at++ {
			part := name[at : at+length]
			// A literal may occur in the name several times. Only its first occurrence counts.
			if list := x.byLiteral[part]; list != nil && strings.Index(name, part) == at {
				for _, p := range list {
					visit(p)
				}
				unvisited -= len(list)
			}
		}
	}
}

// find returns the policy and the operator policy that apply to a queue. For an exchange, pass the
// type "". Either result may be nil.
func (x *policyIndex) find(queueType, name string) (found [2]*policy) {
	x.candidates(name, func(p *policy) {
		at := p.layer() // 0 for an ordinary policy, and 1 for an operator policy
		if (found[at] == nil || comparePolicies(p, found[at]) < 0) && p.appliesTo(queueType) && p.matcher.Match(name) {
			found[at] = p
		}
	})
	return found
}
