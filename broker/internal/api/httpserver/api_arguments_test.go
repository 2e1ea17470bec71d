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
