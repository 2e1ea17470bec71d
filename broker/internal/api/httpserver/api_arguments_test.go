package httpserver

import (
	"fmt"
	"testing"
)

func TestArgumentsAreListedWithTheMostUsedFirst(t *testing.T) {
	list := get[[]object](t, newServer(newFake()), "/api/arguments")
	first := list[0]
	if got, want := fmt.Sprintln(first["name"], first["policy_key"], first["of"], first["kind"]), "x-message-ttl message-ttl [queue] milliseconds\n"; got != want {
		t.Errorf("the first argument is %q, want %q", got, want)
	}
	for _, a := range list {
		if a["of"] == nil || a["types"] == nil || a["choices"] == nil || a["title"] == "" || a["help"] == "" {
			t.Errorf("%v: want lists that are not null, a title and help", a)
		}
	}
}

func TestAnArgumentNamesTheQueueTypesThatItsPolicyAppliesTo(t *testing.T) {
	got := map[any]string{}
	for _, a := range get[[]object](t, newServer(newFake()), "/api/arguments") {
		got[a["policy_key"]] = fmt.Sprint(a["policy_types"])
	}
	for key, want := range map[string]string{
		"max-age": "[stream]", "message-deduplication": "[classic quorum]", "federation-upstream": "[classic quorum stream]",
	} {
		if got[key] != want {
			t.Errorf("a policy with %s applies to %s, want %s", key, got[key], want)
		}
	}
}
