package migration

import (
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
)

// Only this keeps a paused broker's request from arriving after a takeover: see fence.go in package oldbroker.
func TestRabbitMQClosesASilentConnectionToItsAPI(t *testing.T) {
	const takeover = 10 * time.Second // the least time from a successful check of the fence to a takeover
	systemtest.Suite(t)
	api, err := url.Parse(startSite(t, peer.RabbitMQ(t), 1).running().HTTPURL())
	must(t, err)
	conn, err := net.Dial("tcp", api.Host)
	must(t, err)
	defer conn.Close()
	opened := time.Now()
	must(t, conn.SetReadDeadline(opened.Add(takeover)))
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection is still open after %v, want it closed", takeover)
	}
	t.Logf("RabbitMQ closed the connection after %v", time.Since(opened))
}
