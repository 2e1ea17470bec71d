package pattern

import (
	"strings"
	"testing"
)

func TestExpressionsAreLimitedByExpandedSize(t *testing.T) {
	cases := []struct {
		text string
		ok   bool
	}{
		{"", true},
		{`^(amq\.gen.*|orders\.[a-z]{2,8}|invoices)$`, true},
		{strings.Repeat("a", 1000), true},
		{"a{900}", true},
		{strings.Repeat("a", 1001), false},
		{"a{999}b{999}", false},
		{"((a{10}){10}){10}b", false},
		{"(ab{0,50}){20}", false},
		{strings.Repeat("a{1000}", 100), false},
		{strings.Repeat(`\pL`, 300), false},
		{"(", false},
		{"(?=a)", false},
	}
	for _, c := range cases {
		e, err := compile(c.text, 1000)
		if (err == nil) != c.ok || c.ok != (e != nil) {
			t.Errorf("%.40q: error %v, want accepted = %t", c.text, err, c.ok)
		}
		if err != nil && len(err.Error()) > 200 && len(c.text) > 200 {
			t.Errorf("%.40q: the error has %d bytes, want at most 200", c.text, len(err.Error()))
		}
	}
}
