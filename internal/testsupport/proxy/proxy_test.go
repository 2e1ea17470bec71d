package proxy

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The tests of faults prove nothing if the proxy causes no fault.
func TestSilentBytesArriveAfterHealButNotAfterCut(t *testing.T) {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	target, err := net.Listen("tcp", "127.0.0.1:0")
	must(nil, err)
	defer target.Close()
	p := Start(t, target.Addr().String())
	for want, end := range map[string]func(){"held": p.Heal, "": p.Cut} {
		near, err := net.Dial("tcp", p.Address())
		must(nil, err)
		far, err := target.Accept()
		must(nil, err)
		defer far.Close()
		must(nil, near.SetDeadline(time.Now().Add(wait.Patience)))
		p.Set(Silent, Passes)
		must(io.WriteString(near, "held"))
		must(io.WriteString(far, "back"))
		must(io.ReadFull(near, make([]byte, 4)))
		near.Close()
		end()
		if got, _ := io.ReadAll(far); string(got) != want { // A cut ends the stream with an error.
			t.Errorf("the target got %q, want %q", got, want)
		}
	}
}
