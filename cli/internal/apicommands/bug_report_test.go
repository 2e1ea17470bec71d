package apicommands_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestABugReportHasNoSecretsOrMessages(t *testing.T) {
	t.Parallel()
	const secret = "hush-hush"
	url, at := clitest.StartBroker(t)
	clitest.Shell{URL: url}.Run(t, "", "publish", "--declare", secret, secret).Want(t, exit.OK)
	clitest.Shell{URL: at}.Run(t, secret, "user", "add", secret, "--password-stdin").Want(t, exit.OK)
	connection, err := amqp091.DialConfig(url, amqp091.Config{Properties: amqp091.Table{"product": "pika", "version": "1.3", "token": secret}})
	testsupport.Must(t, err)
	defer connection.Close()

	check := func(report string, wanted ...string) {
		t.Helper()
		if !json.Valid([]byte(report)) || strings.Contains(report, secret) {
			t.Errorf("want JSON without %q, got %s", secret, report)
		}
		for _, text := range wanted {
			testsupport.ExpectText(t, "the report", report, text)
		}
	}
	check(clitest.Shell{URL: at}.Run(t, "", "bug-report").Want(t, exit.OK).Stdout, "AMQP 0-9-1 pika 1.3", "format_level", "mem_limit", "queue_totals")

	address := at[strings.Index(at, "127.0.0.1"):]
	refused := clitest.Shell{URL: "http://nobody:" + secret + "@" + address}.Run(t, "", "bug-report")
	if refused.Code == exit.OK {
		t.Error("want a failure after a refused login")
	}
	check(refused.Stdout, `"version"`, `"error"`)
}
