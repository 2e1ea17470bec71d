package erlang

import (
	"fmt"
	"strings"
	"testing"
)

var lists = map[string]string{
	"% only a comment":                  "[]",
	`[{rabbit, [{key, <<"a b">>}]}].`:   `[{rabbit, [{key, "a b"}]}]`,
	`[#{a => 1}, 16#ff, 'An atom']`:     `[[{a, "1"}], "255", "An atom"]`,
	`["one" % and` + "\n" + `"\stwo"]`:  `["one two"]`,
	"[a,\nb c]":                         "line 2: want a comma or ]",
	"[a]. b":                            "line 1: want the end of the file",
	"{a}":                               "line 1: want a list in [brackets]",
	"[99#1]":                            "line 1: want a number",
	strings.Repeat("[", maxNesting+100): "line 1: want fewer nested brackets",
}

func TestAListIsParsedOrRefusedWithItsLine(t *testing.T) {
	for text, want := range lists {
		items, err := ParseList(text)
		got := fmt.Sprint(err)
		if err == nil {
			got = Term{Kind: '[', Items: items}.String()
		}
		if got != want {
			t.Errorf("%s gives %s, want %s", text, got, want)
		}
	}
}

func FuzzATermsTextParsesToTheSameTerm(f *testing.F) {
	for text := range lists {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		terms, _ := ParseAll(text) // The terms before an error count too.
		for _, term := range terms {
			if again, err := ParseAll(term.String()); err != nil || len(again) != 1 || again[0].String() != term.String() {
				t.Errorf("%s parses to %v (error: %v)", term, again, err)
			}
		}
	})
}
