package figures

import (
	"encoding/json"
	"testing"
)

func TestCountsTravelByTheirNames(t *testing.T) {
	var got Discarded
	if err := json.Unmarshal([]byte(`{"cycle": 2, "of_a_later_release": 5, "no_route": 1}`), &got); err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(got)
	const want = `{"no_dead_letter_exchange":0,"no_such_exchange":0,"no_route":1,"cycle":2,"target_full":0}`
	if string(text) != want || got[Cycle] != 2 || got.Sum() != 3 {
		t.Errorf("the counts are %s (error: %v), want %s", text, err, want)
	}
}
