package rabbitmqctl

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheLocalOperatorManagesLinks(t *testing.T) {
	data := t.TempDir()
	s := clitest.ServeAt(t, data)
	defer s.End(t)
	t.Setenv("MIRRORMQ_API", "")
	t.Setenv("MIRRORMQ_DATA", data)
	await := func(line, text string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		for {
			out := run(t, line).Stdout
			if strings.Contains(out, text) {
				return out
			}
			if base.Sleep(ctx, 20*time.Millisecond) != nil {
				t.Fatalf("%s printed %q, want %q", line, out, text)
			}
		}
	}
	run(t, "rabbitmqctl add_vhost shop").Want(t, exit.OK) // No user has permissions there.
	run(t, `rabbitmqctl set_parameter -p shop shovel s {"src-uri":"amqp:///shop","src-queue":"a","dest-uri":"amqp:///shop","dest-queue":"b"}`).Want(t, exit.OK)
	await("rabbitmqctl shovel_status", "\tamqp091\ta\trunning\t")
	run(t, "rabbitmqctl restart_shovel -p shop s").Want(t, exit.OK)
	run(t, "rabbitmqctl delete_shovel s").Want(t, exitUnavailable, "was not found")
	run(t, "rabbitmqctl delete_shovel -p shop s").Want(t, exit.OK)
	run(t, "rabbitmqctl -q shovel_status").WantOut(t, "")

	run(t, `rabbitmqctl set_parameter -p shop federation-upstream north {"uri":"amqp://127.0.0.1:1"}`).Want(t, exit.OK)
	run(t, `rabbitmqctl set_policy -p shop north ^amq.topic$ {"federation-upstream":"north"}`).Want(t, exit.OK)
	id := regexp.MustCompile(`id => <<"(\w+)">>`).FindStringSubmatch(await("rabbitmqctl federation_status --only-down", "status => error"))
	run(t, "rabbitmqctl restart_federation_link "+id[1]).Want(t, exit.OK)
	run(t, "rabbitmqctl restart_federation_link none").Want(t, exitUnavailable, "was not found")
}

func TestReportsAndListsHideThePasswordsOfLinks(t *testing.T) {
	data := t.TempDir()
	s := clitest.ServeAt(t, data)
	defer s.End(t)
	t.Setenv("MIRRORMQ_API", "")
	t.Setenv("MIRRORMQ_DATA", data)
	closed, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	uri := "amqp://shop:hunter2@" + closed[0]
	run(t, `rabbitmqctl set_parameter shovel s {"src-uri":["`+uri+`"],"src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}`).Want(t, exit.OK)
	run(t, `rabbitmqctl set_parameter federation-upstream north {"uri":"`+uri+`?password=hunter2"}`).Want(t, exit.OK)
	run(t, `rabbitmqctl set_policy north ^amq.topic$ {"federation-upstream":"north"}`).Want(t, exit.OK)
	for line, want := range map[string]string{
		"rabbitmqctl report": "amqp://***@", "rabbitmqctl -q report": "amqp://***@", "rabbitmq-diagnostics report": "amqp://***@",
		"rabbitmqctl list_parameters": "amqp://***@", "rabbitmqctl list_parameters --formatter json": "amqp://***@",
		"rabbitmqctl shovel_status": "", "rabbitmqctl federation_status": "",
	} {
		if out := run(t, line).Want(t, exit.OK).Stdout; strings.Contains(out, "hunter2") || !strings.Contains(out, want) {
			t.Errorf("%s printed %q, want %q and no password", line, out, want)
		}
	}
	testsupport.ExpectText(t, "the list for Ansible", run(t, "rabbitmqctl -q list_parameters").Stdout, uri)
}
