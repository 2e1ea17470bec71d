package links

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/linkstate"
)

// placementOf parses one word for each link, such as "a a! - a* a?". The letter is the link's broker,
// and "-" means none. "!" marks a revoked assignment, "*" a finite link, and "?" a deleted link.
func placementOf(text string) (links []wanted, assigned map[linkstate.LinkID]linkstate.Assignment) {
	assigned = make(map[linkstate.LinkID]linkstate.Assignment)
	for i, word := range strings.Fields(text) {
		id := linkstate.LinkID{Name: fmt.Sprint(i)}
		if !strings.Contains(word, "?") {
			links = append(links, wanted{id, strings.Contains(word, "*")})
		}
		if word[0] != '-' {
			assigned[id] = linkstate.Assignment{Broker: word[:1], Number: 1, Revoked: strings.Contains(word, "!")}
		}
	}
	return links, assigned
}

func TestAssignTakesTheFewestSteps(t *testing.T) {
	for _, c := range []struct {
		name, before string
		a            standing // b and c are available
		rebalance    bool
		want         string
	}{
		{"new links go to the emptiest brokers", "a a b - - -", available, false, "3>c 4>b 5>c"},
		{"an absent broker keeps its links and gets none", "a a a -", absent, true, "3>b"},
		{"an expired broker's links are revoked first", "a b", expired, true, "0>a!"},
		{"and then go to other brokers", "a! b", expired, true, "0>c"},
		{"a link is not reassigned while its broker may be alive", "a! b b b", absent, true, ""},
		{"a leaving broker loses even finite links", "a* a!", leaving, false, "0>a!"},
		{"a deleted link waits for its broker", "a? b?", absent, true, ""},
		{"unless that broker has expired", "a? a!?", expired, true, "0>a! 1>"},
		{"an even load stays", "a a b c", available, true, ""},
		{"an uneven load stays for a while", "b b b c c c", available, false, ""},
		{"and is then evened out", "b b b c c c", available, true, "3>c! 0>b!"},
		{"but finite links stay", "b* b* b* b", available, true, "3>b!"},
	} {
		links, assigned := placementOf(c.before)
		var steps []string
		for _, step := range assign(links, assigned, map[string]standing{"a": c.a, "b": available, "c": available}, c.rebalance) {
			steps = append(steps, step.id.Name+">"+step.broker+map[bool]string{true: "!"}[step.revoked])
		}
		if got := strings.Join(steps, " "); got != c.want {
			t.Errorf("%s: the steps are %q, want %q", c.name, got, c.want)
		}
	}
}

func TestTheOnlyBrokerKeepsItsLinksWhenDrained(t *testing.T) {
	links, assigned := placementOf("a -")
	if steps := assign(links, assigned, map[string]standing{"a": leaving}, true); len(steps) > 0 {
		t.Errorf("the steps are %v, want none", steps)
	}
}

func TestEveryPlacementBecomesEvenAndNoLinkMovesTwice(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		brokers := map[string]standing{"a": available, "b": available, "c": available, "d": leaving, "e": expired}
		var words []string
		for range random.IntN(30) {
			words = append(words, string("aaaabcde-"[random.IntN(9)]))
		}
		links, assigned := placementOf(strings.Join(words, " "))
		revoked := make(map[linkstate.LinkID]bool)
		for steps := assign(links, assigned, brokers, true); len(steps) > 0; steps = assign(links, assigned, brokers, true) {
			for _, step := range steps {
				assigned[step.id] = linkstate.Assignment{Broker: step.broker, Number: step.replaces + 1, Revoked: step.revoked}
				if step.revoked && revoked[step.id] {
					t.Fatalf("seed %d: link %s is revoked twice, want at most once", seed, step.id.Name)
				}
				revoked[step.id] = revoked[step.id] || step.revoked
				if step.revoked && brokers[step.broker] != expired {
					delete(assigned, step.id) // The broker gives the link back.
				}
			}
		}
		loads := slices.Sorted(maps.Values(loadOf(links, assigned, brokers)))
		if loads[2]-loads[0] > 1 || loads[0]+loads[1]+loads[2] != len(links) {
			t.Fatalf("seed %d: the loads are %v, want an even spread of %d links", seed, loads, len(links))
		}
	}
}
