package address

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
)

func TestOnlyReachableAddressesCanBeAdvertised(t *testing.T) {
	for _, wrong := range []string{"0.0.0.0", "0.0.0.0:5672", "::", ":5672", "[::]:1", "h:0", "h:x", "amqp://h", "h:1:2"} {
		if CheckAdvertised(wrong) == nil {
			t.Errorf("the address %q was accepted, want an error", wrong)
		}
	}
	for _, right := range []string{"", "-", "h", "h:1", "10.0.0.1", "::1", "[::1]", "[::1]:1"} {
		if err := CheckAdvertised(right); err != nil {
			t.Errorf("the valid address %q was refused: %v", right, err)
		}
	}
}

func TestAMemberThatStartsAgainKnowsItsAddress(t *testing.T) {
	at, err := freeport.Addresses(1)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ listens, former, want string }{
		{"127.0.0.1:7000", "127.0.0.1:6222", "127.0.0.1:7000"},
		{"0.0.0.0:7000", "b2.example:6222", "b2.example:7000"},
		{"0.0.0.0:6222", "203.0.113.2:6222", "127.0.0.1:6222"}, // The machine has lost that address.
	} {
		if got := Current(c.listens, c.former, []string{at[0], c.former}); got != c.want {
			t.Errorf("listening on %s, formerly at %s: got %s, want %s", c.listens, c.former, got, c.want)
		}
	}
}
