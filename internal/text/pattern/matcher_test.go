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
		{`(a)\1`, `invalid escape sequence: `},
		{`(?<=a)b`, "(?<"},
		{`^(?!a{1000}).*`, "steps"},
	} {
		if _, err := NewMatcher(c.text, 900); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("NewMatcher(%s) returned %v, want an error with %q", c.text, err, c.want)
		}
	}
}
