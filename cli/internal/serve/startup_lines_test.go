package serve

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestRabbitMQsStartupLinesGoToStandardOutputOnlyIfWanted(t *testing.T) {
	t.Parallel()
	own := testcert.NewAuthority(t).Issue("broker")
	s := clitest.ServeAt(t, t.TempDir(), "--"+startupLinesFlag, "--amqps", "127.0.0.1:0", "--tls-cert", own.CertFile, "--tls-key", own.KeyFile)
	out := s.Stdout.WaitFor(t, "Server startup complete")
	testsupport.ExpectText(t, "standard output", out, "started TLS (SSL) listener on 127.0.0.1:")
	s.End(t)

	s = clitest.ServeAt(t, t.TempDir())
	s.End(t)
	if all := s.Stdout.String() + s.Stderr.String(); strings.Contains(all, "Server startup complete") {
		t.Errorf("want RabbitMQ's line only with the flag, got %s", all)
	}
}

func TestTheStartupLinesHaveTheLogsFormatButIgnoreItsLevel(t *testing.T) {
	t.Parallel()
	p := clitest.Start(t, "serve", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-",
		"--"+startupLinesFlag, "--log-level", "error", "--log-format", "json")
	p.Stdout.WaitFor(t, `"msg":"Server startup complete"`)
}
