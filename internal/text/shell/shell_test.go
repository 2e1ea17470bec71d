package shell

import "testing"

func TestAWordIsQuotedOnlyAsMuchAsItNeeds(t *testing.T) {
	for word, want := range map[string]string{
		"orders.v2": `orders.v2`,
		"":          `''`,
		"a b$c":     `'a b$c'`,
		"it's":      `'it'\''s'`,
		"it's\n":    `$'it\'s\n'`,
		"\xff":      `$'\xff'`,
	} {
		if got := Word(word); got != want {
			t.Errorf("%q becomes %s, want %s", word, got, want)
		}
	}
}
