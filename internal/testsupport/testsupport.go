// Package testsupport holds the smallest helpers that tests of all packages share. Each larger helper
// has a package of its own below this one. Importing testsupport isolates a test program from the machine.
package testsupport

import (
	"errors"
	"net"
	"strings"
	"testing"

	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate" // No test may depend on the machine.
)

// Must ends the test if err is not nil. Only the test's goroutine may call it.
func Must(t testing.TB, err error) {
	if err != nil {
		t.Helper() // This call is slow, and tests call Must in long loops.
		t.Fatal(err)
	}
}

// ExpectError checks that err is want, or wraps it. The failure names the call as what.
func ExpectError(t testing.TB, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got the error %v, want %q", what, err, want)
	}
}

// ExpectText checks that text contains want. The failure names the text as what.
func ExpectText(t testing.TB, what, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("%s: want %q in this text:\n%s", what, want, text)
	}
}

// TCPPair returns both ends of a TCP connection on the loopback interface. They are closed when the
// test ends.
func TCPPair(t testing.TB) (dialed, accepted net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	Must(t, err)
	defer l.Close()
	dialed, err = net.Dial("tcp", l.Addr().String())
	Must(t, err)
	t.Cleanup(func() { dialed.Close() })
	accepted, err = l.Accept()
	Must(t, err)
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}
