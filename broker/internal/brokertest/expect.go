package brokertest

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Timeout is how long a test waits for one answer from a broker.
const Timeout = 10 * time.Second

// BrokenPromise is the prefix of every test failure that reports a lost, duplicated or reordered
// message.
const BrokenPromise = "BROKEN PROMISE: "

// Run runs a package's tests and returns the exit code. The run fails if the tests leak a goroutine.
func Run(m *testing.M) int {
	debug.SetGCPercent(400) // The heap is small, so with the default value the GC would run all the time.
	code := m.Run()
	if code != 0 || flag.Lookup("test.fuzz").Value.String() != "" { // The fuzzer keeps goroutines of its own.
		return code
	}
	http.DefaultClient.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if leak := wait.Poll(ctx, func() error { return goleak.Find() }); leak != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", leak)
		return 1
	}
	return 0
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	testsupport.Must(t, err)
}

// ExpectMessages checks that a queue delivered exactly the wanted bodies, in order.
func ExpectMessages(t testing.TB, queue string, got, want []string) {
	t.Helper()
	i := 0
	for i < len(got) && i < len(want) && got[i] == want[i] {
		i++
	}
	if i < len(got) || i < len(want) {
		const shown = 10
		t.Errorf(BrokenPromise+"queue %s has %d messages, want %d; from position %d on it has %.40q, want %.40q",
			queue, len(got), len(want), i, got[i:min(i+shown, len(got))], want[i:min(i+shown, len(want))])
	}
}

// Numbers returns the bodies "0" to "n-1".
func Numbers(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}

// Size returns full, or short if the flag -short is set: see testsupport.Size.
func Size(full, short int) int { return testsupport.Size(full, short) }

// Long skips a test with -short: see testsupport.Long.
func Long(t testing.TB) {
	t.Helper()
	testsupport.Long(t)
}

// ValueOf returns a function that ends the test on an error, and otherwise returns the value.
func ValueOf[T any](t testing.TB) func(v T, err error) T {
	return func(v T, err error) T {
		t.Helper()
		Must(t, err)
		return v
	}
}
