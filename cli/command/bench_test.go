//go:build !nobench

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/places"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

func TestBenchMeasuresTheBrokerOfAllOtherCommands(t *testing.T) {
	url, api := clitest.StartBroker(t)
	isolate.DefaultAddresses(t)                    // This restores the places when the test ends.
	places.Local.AMQP, places.Local.API = url, api // As for a user whose broker has the default ports.
	run := func(line string) clitest.Result {
		t.Helper()
		return clitest.Run(t, "", strings.Fields(line)...)
	}
	const brief = "bench run --count 10 --warm-up 0 --duration 0 "
	address, err := brokerurl.Parse(url)
	testsupport.Must(t, err)
	measured := " at " + address.HostPort() + ", 1 copy, ack quorum majority, client amqp091-go"
	page := filepath.Join(t.TempDir(), "page.html")
	testsupport.ExpectText(t, "the report", run(brief+"--html "+page).Want(t, exit.OK).Stdout, measured)
	text, err := os.ReadFile(page)
	testsupport.Must(t, err)
	testsupport.ExpectText(t, "the page", string(text), measured)
	testsupport.ExpectText(t, "the page", string(text), "1 broker of MirrorMQ")

	t.Setenv(brokerurl.URLVariable, api)
	report := run(brief+"--json --ack-quorum all --driver sdk").Want(t, exit.OK).Stdout
	for _, field := range []string{`"Brokers": 1`, `"Copies": 1`, `"AckQuorum": "all"`, `"Client": "Go SDK"`, address.HostPort()} {
		testsupport.ExpectText(t, "the JSON", report, field)
	}
	run("queues").Want(t, exit.OK, "no queues")
	run("bench quorums").Want(t, exit.Failure, "all quorums are the same")
	run("bench idle --connections 1").Want(t, exit.Failure, "needs --pid")
	run(brief+"--binary "+filepath.Join(t.TempDir(), "missing")).Want(t, exit.Failure, "broker program not found")

	t.Setenv(brokerurl.URLVariable, url+"staging")
	run(brief).Want(t, exit.Refused, "vhost")
}
