package rabbitmqctl

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestStreamsAreChangedWithoutAUser(t *testing.T) {
	s := serveLocally(t)
	defer s.End(t)
	expect := func(line string, parts ...string) {
		t.Helper()
		got := run(t, line).Want(t, exit.OK).Stdout
		for _, part := range parts {
			if !strings.Contains(got, part) {
				t.Errorf("%s printed %q, want %q", line, got, part)
			}
		}
	}
	run(t, "rabbitmq-streams add_super_stream s --max-age 7D").Want(t, exitUsage, "ISO 8601")
	expect("rabbitmq-streams add_super_stream s --routing-keys eu,us --max-age P1DT1M --max-length-bytes 2mb --leader-locator balanced", "created")
	expect("rabbitmqctl list_queues name arguments", "s-eu", "s-us", "86460s", "2000000")
	clitest.Run(t, "a\nb\nc\n", "publish", "s-eu", "--url", s.AMQP).Want(t, exit.OK)
	expect("consume s-eu --reader n --url "+s.AMQP, "c")
	expect("rabbitmq-streams list_stream_tracking s-eu --formatter json", `"tracking_value":2`)
	expect("rabbitmq-streams reset_offset --stream s-eu --reference n", "Done")
	expect("rabbitmq-streams list_stream_tracking s-eu --offset --formatter json", `"tracking_value":0`)
	run(t, "rabbitmqctl activate_stream_consumer --stream s-eu --reference n").Want(t, exitUnavailable, "does not exist")
	expect("rabbitmq-streams restart_stream s-eu --preferred-leader-node rabbit@b1", "b1")
	expect(`rabbitmqctl set_policy p s {"max-length-bytes":777} --priority 5`)
	expect("rabbitmq-streams set_stream_retention_policy s-eu 2D")
	expect("rabbitmqctl list_queues name policy", "s-eu\tstream-retention-s-eu\n", "s-us\tp\n")
	expect("rabbitmqctl list_policies", `{"max-age":"2D","max-length-bytes":777}`)
	expect("rabbitmq-streams delete_super_stream s", "deleted")
	run(t, "rabbitmqctl -s list_queues name").WantOut(t, "")
}
