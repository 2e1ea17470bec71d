package ui

import "testing"

func TestControlCharactersAreEscapedForTerminals(t *testing.T) {
	for text, want := range map[string]string{
		"plain, ünïcode 👩‍🚀\ttabs\r\nlines\n": "plain, ünïcode 👩‍🚀\ttabs\r\nlines\n",
		"\x1b]0;title\a":          `\u001b]0;title\u0007`,
		"over\rwritten":           `over\u000dwritten`,
		"\u009b2J and \x9b2J":     `\u009b2J and \x9b2J`,
		"del\x7f, \u202eturned":   `del\u007f, \u202eturned`,
		"a replacement \ufffd is": "a replacement \ufffd is",
	} {
		if got := Visible(text); got != want {
			t.Errorf("Visible(%q) = %q, want %q", text, got, want)
		}
	}
	if got, want := VisibleCell("two\nlines\tand a tab"), `two\nlines\tand a tab`; got != want {
		t.Errorf("VisibleCell returned %s, want %s", got, want)
	}
}
