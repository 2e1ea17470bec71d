package mqttstate

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestTheSpellingsOfATopicFindEachFilterThatMatchesIt(t *testing.T) {
	levels := []string{"spBv1.0", "a.b", "c", "1.2.3", ".", ""}
	topic := strings.Join(levels, "/")
	for form := range KeyForms {
		for wildcards := range 1 << len(levels) {
			filter := slices.Clone(levels)
			for i := range filter {
				if wildcards>>i&1 == 1 {
					filter[i] = "+"
				}
			}
			var bindings Tree[bool]
			bindings.Put(form.Key(strings.Join(filter, "/")), true)
			found := false
			for _, key := range form.Spellings(topic) {
				bindings.VisitPatterns(key, func(bool) { found = true })
			}
			if !found {
				t.Errorf("in the form %d, no spelling finds the filter %q, want one", form, filter)
			}
		}
	}
	if n := len(KeyForm(0).Spellings(strings.Repeat("./", 127))); n != 64 {
		t.Errorf("a topic of dots has %d spellings, want 64", n)
	}
}

func TestOnlyARuleThatMistakesALevelIsMisled(t *testing.T) {
	for _, c := range []struct {
		form              KeyForm
		rule, name, topic string
		want              bool
	}{
		{0, `.*`, "a.b", "a/b/c.d", false},
		{0, `^u\.ann\.`, "ann", "u/ann/fw/1.2", false},
		{0, `^u\.ann\.`, "ann", "u/ann.lee/#", true},
		{0, `^u\.ann\.[^.]+\.inbox`, "ann", "u/ann.lee/inbox", true},
		{0, `\.ann$`, "ann", "inbox/lee.ann", true},
		{0, `^u\.ann\.lee\.`, "ann.lee", "u/ann.lee/a.b", false},
		{0, `^u\.ann\.lee\.`, "ann.lee", "u/ann.lee.jr/inbox", true},
		{0, `^u\.ann\.lee\.`, "ann.lee", "u/ann/lee/ann.lee", true},
		{0, `^hosts\.10\.0\.0\.1\.`, "", "hosts/10.0.0.1/load", false},
		{0, `^u\.\*\.`, "*", "u/+/inbox", true},
		{0, `^u\.a\*\.`, "a*", "u/a*/inbox", false},
		{Sparkplug, `^spBv1___0\.ann\.`, "ann", "spBv1.0/ann/x", false},
		{LiteralDots, `^u\.ann/lee\.`, "ann.lee", "u/ann.lee/x", false},
		{LiteralDots, `^u\.ann\.lee\.`, "ann.lee", "u/ann/lee/x", true}, // a backend that swaps no names
	} {
		allows := regexp.MustCompile(c.rule).MatchString
		if !allows(c.form.Key(c.topic)) || c.form.Misleads(c.topic, allows, c.name) != c.want {
			t.Errorf("%+v: got the opposite, or the rule refuses the key", c)
		}
	}
}
