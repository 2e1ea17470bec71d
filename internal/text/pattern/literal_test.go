package pattern

import "testing"

func TestTheLiteralOccursInEveryNameThatMatches(t *testing.T) {
	for text, want := range map[string]string{
		`^orders\.`: "orders.", `^a.*(\.dead)$`: ".dead", `abc?`: "ab", `(abc)*d`: "d", `^(?!amq\.)q\.`: "q.", `a\x{FFFD}`: "a",
		`.*`: "", `ab|cd`: "", `(?i)ab`: "", `(?i)^(?!x)ab`: "", `^(?!x)ab|cd`: "",
	} {
		m, err := NewMatcher(text, 100)
		if err != nil {
			t.Fatal(err)
		}
		if got := m.Literal(); got != want {
			t.Errorf("the literal of %s is %q, want %q", text, got, want)
		}
	}
}
