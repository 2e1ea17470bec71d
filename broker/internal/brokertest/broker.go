package brokertest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// FirstGroup is the id of the first queue group.
const FirstGroup entry.GroupID = 1

func newConfig(t testing.TB, name string) broker.Config {
	c := broker.Config{Name: name, Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Fsync: "never"}
	c.QueuePlacement = "even" // Queues then land in different groups, and only the test moves them. See ByLoad.
	c.Logger = newLogger(t).With("at", name)
	return c
}

// ByLoad gives a broker the placement of queues that users get by default.
func ByLoad(c *broker.Config) { c.QueuePlacement = "" }

// StartBroker starts a standalone broker with an empty directory, and returns it with its AMQP address.
func StartBroker(t testing.TB, change ...func(*broker.Config)) (*broker.Broker, string) {
	t.Helper()
	c := newConfig(t, "b1")
	for _, f := range change {
		f(&c)
	}
	var b *broker.Broker
	testsupport.SetUp(t, startTimeout, func(ctx context.Context) (err error) {
		b, err = broker.Start(ctx, c)
		return err
	})
	t.Cleanup(func() { StopBroker(t, b) })
	return b, b.AMQPAddr().String()
}

// StartIn starts a standalone broker with two queue groups in a data directory. It syncs every write.
func StartIn(t testing.TB, data string) *broker.Broker {
	t.Helper()
	b, _ := StartBroker(t, func(c *broker.Config) { c.Data, c.Groups, c.Fsync = data, 2, "always" })
	return b
}

// StopBroker stops a broker as SIGTERM does.
func StopBroker(t testing.TB, b *broker.Broker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if err := b.Stop(ctx); err != nil {
		t.Errorf("stop: %v", err)
	}
}

// FreeAddress returns a loopback address that stays reserved until the test ends, even while the
// broker that uses it is stopped. FreeAddress binds the UDP port with the same number as a lock, so
// that its calls in other tests and processes skip this port. It chooses ports below the ephemeral
// range and below the range that package freeport uses.
func FreeAddress(t testing.TB) string {
	t.Helper()
	const lowest, count = 7000, 3000
	for range count {
		address := fmt.Sprint("127.0.0.1:", lowest+rand.IntN(count))
		lock, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		t.Cleanup(func() { lock.Close() })
		if l, err := net.Listen("tcp", address); err == nil {
			l.Close()
			return address
		}
	}
	t.Fatalf("no free port from %d to %d", lowest, lowest+count)
	return ""
}

// CrashCopy copies a running broker's data directory, in the state that killing the broker would
// leave. If the broker renames a temporary file during the copy, the copy starts over.
func CrashCopy(t *testing.T, data string) string {
	t.Helper()
	for {
		left := filepath.Join(t.TempDir(), "data")
		err := os.CopyFS(left, os.DirFS(data))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		Must(t, err)
		return left
	}
}

// ListenLoopback listens on a free port.
func ListenLoopback(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	Must(t, err)
	return l
}

// OpenSurvivor opens a stopped broker's data for recovery, until the test ends.
func OpenSurvivor(t *testing.T, data string) *broker.Survivor {
	t.Helper()
	s, err := broker.OpenSurvivor(data, "")
	Must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}
