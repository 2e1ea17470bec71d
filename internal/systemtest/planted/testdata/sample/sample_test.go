package sample

import "testing"

func TestAnswer(t *testing.T) {
	t.Log(question())
	t.Run("value", func(t *testing.T) {
		if got := answer(); got != 42 {
			t.Errorf("got %d, want 42", got)
		}
	})
}

func TestSkipped(t *testing.T) { t.Skip("want 42") }

func TestFailing(t *testing.T) { t.Error("broken") }
