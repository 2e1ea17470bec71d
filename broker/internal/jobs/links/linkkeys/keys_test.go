package linkkeys

import (
	"strings"
	"testing"

	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

func TestAReaderNamesTheFirstProblemWithoutItsValue(t *testing.T) {
	for object, want := range map[string]string{
		`{"name": "q", "mode": "b", "old-count": 9, "args": []}`: "",
		`{"count": 1, "old-count": "secret"}`:                    "",
		`{"name": "", "mode": "secret"}`:                         "name should not be empty",
		`{"name": 1}`:                                            "name should be a string of at most 255 bytes",
		`{"mode": "secret"}`:                                     "mode should be one of a, b",
		`{"old-count": 10}`:                                      "old-count should be a whole number from 0 to 9",
		`{"count": 1.5}`:                                         "count should be a whole number from 0 to 9",
		`{"flag": "secret"}`:                                     "flag should be true or false",
		`{"args": ["secret"]}`:                                   "args should be an object",
		`{"args": {"list": [{"` + strings.Repeat("n", 256) + `": true}]}}`: "args has a name of more than 255 bytes",
		`{"mode": "secret", "nmae": "secret"}`:                             "Unrecognised terms: nmae",
	} {
		var k Reader
		if !DecodeJSON(object, &k.Object) {
			t.Fatalf("%s is no object", object)
		}
		k.Name("name")
		k.Choice("mode", "a", "b")
		k.Whole(9, "count", "old-count")
		k.Flag("flag")
		k.Table("args")
		if got := k.Finish(); got != want {
			t.Errorf("%s has the problem %q, want %q", object, got, want)
		}
	}
}

func TestAURIInPlaceOfAKeyShowsNoPassword(t *testing.T) {
	k := Reader{Object: map[string]any{"amqp://user:secret@broker.example": true}}
	if problem := k.Finish(); problem == "" || strings.Contains(problem, "secret") {
		t.Errorf("the problem is %q, want one without the password", problem)
	}
}
