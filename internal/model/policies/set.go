package policies

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Set owns the policies of one vhost. The zero value is an empty set.
type Set struct {
	byKey   map[policyKey]*policy
	index   policyIndex
	merged  map[[2]*policy]*Applied // caches the results of merge, keyed by the pair of policy and operator policy
	changed []*policy               // added or removed since the last call of TakeChanges
}

// Put creates or replaces a policy, and notes the change for TakeChanges. It fails if it can't compile the pattern.
func (ps *Set) Put(p Policy) error {
	compiled, err := newPolicy(p)
	if err != nil {
		return err
	}
	if replaced := ps.put(compiled); replaced != nil {
		ps.changed = append(ps.changed, replaced)
	}
	ps.changed = append(ps.changed, compiled)
	return nil
}

// Delete deletes a policy, and notes the change for TakeChanges. It reports whether there was such a policy.
func (ps *Set) Delete(name string, operator bool) bool {
	removed := ps.remove(policyKey{operator, name})
	if removed != nil {
		ps.changed = append(ps.changed, removed)
	}
	return removed != nil
}

// put adds a policy. It returns the replaced policy of the same name, if any.
//
// If the two policies differ only in the flag Revised, the stored one stays. That flag selects newer rules for
// applying the policy, which could drop messages. A start script that merely stores an old policy again must not
// switch the rules: see revision.go.
func (ps *Set) put(p *policy) (replaced *policy) {
	if old := ps.byKey[p.key()]; old != nil && old.Revised != p.Revised && old.SameAs(p.Policy) {
		return nil
	}
	replaced = ps.remove(p.key())
	if ps.byKey == nil {
		ps.byKey = make(map[policyKey]*policy)
	}
	ps.byKey[p.key()] = p
	ps.index.add(p)
	return replaced
}

// remove removes a policy and returns it. If there is no such policy, the result is nil.
func (ps *Set) remove(key policyKey) *policy {
	removed := ps.byKey[key]
	if removed != nil {
		delete(ps.byKey, key)
		ps.index.remove(removed)
	}
	return removed
}

// Of returns the policies that apply to a queue, or to an exchange if queueType is "". It returns nil if none
// apply. The same policies always give the same pointer, so callers detect a change by comparing pointers. To
// achieve that, Of writes to a cache in the set. So only the set's one writer may call Of. A goroutine that holds
// only the topology's read lock must call Peek.
func (ps *Set) Of(queueType, name string) *Applied {
	found := ps.index.find(queueType, name)
	if found == [2]*policy{} {
		return nil
	}
	if ps.merged == nil {
		ps.merged = make(map[[2]*policy]*Applied)
	}
	if ps.merged[found] == nil {
		ps.merged[found] = merge(found)
	}
	return ps.merged[found]
}

// Sorted lists the policies by name. Operator policies come last.
func (ps *Set) Sorted() (list []Policy) {
	for _, p := range ps.byKey {
		list = append(list, p.Policy)
	}
	base.Sort(list, func(a, b Policy) int {
		return cmp.Or(cmp.Compare(a.layer(), b.layer()), strings.Compare(a.Name, b.Name))
	})
	return list
}

// Peek is like Of, but changes nothing in the set.
func (ps *Set) Peek(queueType, name string) *Applied {
	found := ps.index.find(queueType, name)
	if found == [2]*policy{} {
		return nil
	}
	return merge(found)
}

// Len returns the number of policies.
func (ps *Set) Len() int { return len(ps.byKey) }

// All yields the policies in any order.
func (ps *Set) All(yield func(*Policy) bool) {
	for _, p := range ps.byKey {
		if !yield(&p.Policy) {
			return
		}
	}
}

// TakeChanges returns a function that reports whether a queue or an exchange matches a policy that was added or
// removed since the last call of TakeChanges. As in Of, the queue type "" means an exchange. TakeChanges also drops
// the cached results that contain a removed policy.
func (ps *Set) TakeChanges() (affects func(queueType, name string) bool) {
	isRemoved := func(p *policy) bool { return p != nil && ps.byKey[p.key()] != p }
	maps.DeleteFunc(ps.merged, func(of [2]*policy, _ *Applied) bool { return slices.ContainsFunc(of[:], isRemoved) })
	var changed policyIndex
	for _, p := range ps.changed {
		changed.add(p)
	}
	ps.changed = nil
	return func(queueType, name string) bool { return changed.find(queueType, name) != [2]*policy{} }
}
