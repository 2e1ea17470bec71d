package catalogue

import "testing"

func TestTheDeadLetterStrategyHasAnEffect(t *testing.T) {
	if Named("x-dead-letter-strategy").Ignored {
		t.Error("x-dead-letter-strategy is marked as ignored, want it among the settings that have an effect")
	}
}
