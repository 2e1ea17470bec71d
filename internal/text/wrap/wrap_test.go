package wrap

import (
	"strings"
	"testing"
)

func TestLinesAreFilledWithWholeWords(t *testing.T) {
	for text, want := range map[string]string{
		"one two six ten":  "> one two|  six ten",
		"äöü äöü":          "> äöü äöü",
		"one lengthier it": "> one|lengthier|  it",
	} {
		if got := strings.Join(Fill("> ", strings.Fields(text), 2, 9), "|"); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestALongNameGetsALineOfItsOwn(t *testing.T) {
	for name, want := range map[string]string{"name": "name  text\n", "names": "names\n      text\n"} {
		if got := Row(name, []string{"text"}, 6); got != want {
			t.Errorf("the row is %q, want %q", got, want)
		}
	}
}
