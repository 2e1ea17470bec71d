package pattern

import (
	"strings"
	"testing"
)

func TestNamesMatchAsInRabbitMQ(t *testing.T) {
	for _, c := range []struct{ text, yes, no string }{
		{`orders`, "orders my.orders.eu", "order"},
		{`^(?!amq\.).*`, "orders amq xamq.", "amq. amq.gen-1"},
		{`^(?!amq\.)(?!test).+$`, "orders", "amq.x test1"},
		{`^(?=.*eu)orders`, "orders.eu", "orders.us eu.orders"},
		{`^(?!amq\.).*|^amq\.gen`, "orders amq.gen-1", "amq.topic"},
		{`^(?!(amq|ha)\.).*\.in$`, "orders.in", "amq.in.in ha.in orders.out"},
		{`(?i)^(?!amq\.).*`, "orders", "AMQ.x"},
		{`(?!amq\.).*`, "amq.x orders", ""}, // The match may begin after the first character.
		{`(?!a)b`, "ab b", "a"},
		{`^(?!a[|)]x).*`, "ab ax", "a|x a)x"},
		{`\A(?!\Qa.b\E)\w`, "axb", "a.b"},
		{`[(?!]`, "( ? !", "a"},
	} {
		m, err := NewMatcher(c.text, 1000)
		if err != nil {
			t.Errorf("%s does not compile: %v", c.text, err)
			continue
		}
		for name := range strings.FieldsSeq(c.yes) {
			if !m.Match(name) {
				t.Errorf("%s should match %q", c.text, name)
			}
		}
		for name := range strings.FieldsSeq(c.no) {
			if m.Match(name) {
				t.Errorf("%s should not match %q", c.text, name)
			}
		}
	}
}

func TestUnsupportedSyntaxIsExplained(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{`^((?!amq).)*$`, "a lookahead can only be"},
		{`^a(?=b)`, "a lookahead can only be"},
		{`^(?!a(?!b)).*`, "a lookahead can only be"},
		{`(?!a)(^b|c)`, "needs a ^ before it"},
		{`^(?!a`, "not closed"},
		{`foo(?i)bar|^(?!amq).*`, "flags can only be"},
		{`^(?!x)a)|(?:b`, "unexpected )"},
		{`(a)\1`, "a backreference is not supported"},
		{`.*(?<!_error)$`, "a lookbehind is not supported, at `(?<!_error)$`"},
		{`^(?!amq)a(?<=a)b`, "a lookbehind is not supported"},
		{`[(?<=]\(?<=\Q(?<=\E(`, "missing closing )"},
		{`^(?!a{1000}).*`, "steps"},
	} {
		if _, err := NewMatcher(c.text, 900); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("NewMatcher(%s) returned %v, want an error with %q", c.text, err, c.want)
		}
	}
}

func TestARefusalShowsAFormThatWorks(t *testing.T) {
	for _, c := range constructs {
		if _, err := NewMatcher(c.example, 1000); err == nil || !strings.Contains(err.Error(), c.refusal) || !strings.Contains(err.Error(), c.rewritten) {
			t.Errorf("NewMatcher(%s) returned %v, want %q and the form %s", c.example, err, c.refusal, c.rewritten)
		}
		if _, err := NewMatcher(c.rewritten, 1000); err != nil {
			t.Errorf("the advice %s does not compile: %v", c.rewritten, err)
		}
	}
}

func TestAFilterTakesLookaheadsBehindAnyFlags(t *testing.T) {
	for _, c := range []struct{ text, yes, no string }{
		{`(?i)^(?!.*_error$)jobs.*`, "jobs JOBS.eu", "jobs_error jobs_ERROR my.jobs"},
		{`(?i)(?-i)^(?!amq\.).*`, "AMQ.x", "amq.x"},
		{`(?i)(?-i)(?i)^(?!amq\.).*`, "jobs", "AMQ.x"},
		{`a(?i)b\(?!`, "aB! ab(!", "Ab!"}, // This is plain RE2, although it contains "(?!".
	} {
		m, err := NewFilter(c.text, 1000)
		if err != nil {
			t.Fatalf("%s does not compile: %v", c.text, err)
		}
		for want, names := range map[bool]string{true: c.yes, false: c.no} {
			for name := range strings.FieldsSeq(names) {
				if m.Match(name) != want {
					t.Errorf("%s matches %q: %t, want %t", c.text, name, !want, want)
				}
			}
		}
	}
}

func TestAFilterIsBoundedAsAWhole(t *testing.T) {
	for _, text := range []string{strings.Repeat("(?!a{900})", 2), strings.Repeat("^(?!a)|", 200), `^(?!a)b{900}|c{900}`} {
		if _, err := NewFilter(text, 1000); err == nil {
			t.Errorf("%.40s was accepted, want a refusal for its size", text)
		}
	}
}
