package objects

import (
	"strings"
	"testing"
)

func TestPatterns(t *testing.T) {
	for _, text := range []string{"", ".*", "^a|b$", strings.Repeat("a", MaxPattern)} {
		if err := CheckPattern(text); err != nil {
			t.Errorf("pattern %.20q: %v, want it accepted", text, err)
		}
	}
	for _, text := range []string{"(", "^a(?!secret)", strings.Repeat("a", MaxPattern+1)} {
		if err := CheckPattern(text); err == nil {
			t.Errorf("pattern %.20q is accepted, want an error", text)
		}
	}
}
