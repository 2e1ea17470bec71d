package beside

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// kollaDefinitions has the shape of the file that kolla-ansible writes: plain passwords, and tags as a text.
const kollaDefinitions = `{
	"vhosts": [{"name": "/"}],
	"users": [{"name": "openstack", "password": "secret", "tags": "administrator"}],
	"permissions": [{"user": "openstack", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
	"policies": [{"vhost": "/", "name": "retention", "apply-to": "streams", "pattern": ".+", "priority": 1,
		"definition": {"stream-max-segment-size-bytes": 500000000, "max-age": "1800s"}}]}`

// TestStartUpOfKollaAnsible follows the role rabbitmq of kolla-ansible in August 2026, and the module
// rabbitmq_upgrade of community.rabbitmq 1.6, which that role calls at each restart.
func TestStartUpOfKollaAnsible(t *testing.T) {
	h := startHost(t)
	if !*onRabbitMQ || onRabbitMQ4() { // RabbitMQ 3.10 has no policies only for streams.
		h.must(h.asGuest().Call(t.Context(), "POST", "definitions", kollaDefinitions, nil))
		testsupport.ExpectText(t, "the policies", h.run("rabbitmqctl list_policies --silent"), "retention")
	}
	h.parseVersion(h.run("rabbitmqctl --version"))
	h.run("rabbitmqctl enable_feature_flag all")
	h.run("rabbitmqctl await_online_nodes 1")

	s := h.starter()
	s.queue("compute", lasting, amqp091.Table{"x-queue-type": "quorum"})
	s.queue("compute_fanout", lasting, amqp091.Table{"x-queue-type": "stream"})
	queues := gjson.Parse(h.run("rabbitmqctl list_queues --silent name type --formatter json"))
	if got := queues.Get(`[#(name=="compute").type,#(name=="compute_fanout").type]`).Raw; got != `["quorum","stream"]` {
		t.Errorf("the queues' types are %s, want quorum and stream", got)
	}

	// The module skips a drain or a revive if the status says that it isn't needed.
	testsupport.ExpectText(t, "the flags", h.run("rabbitmqctl list_feature_flags -q"), "\nmaintenance_mode_status\tenabled\n")
	h.expectMaintenance(false, "not under maintenance")
	h.run("rabbitmq-upgrade drain")
	h.expectMaintenance(true, "marked for maintenance")
	if h.another() == nil {
		t.Error("a drained broker took a client, want a refusal")
	}
	h.run("rabbitmq-upgrade revive")
	h.expectMaintenance(false, "not under maintenance")
	wait.Until(t, "a client after the revive", h.another)

	pidFile := filepath.Join(t.TempDir(), "rabbitmq.pid")
	h.must(os.WriteFile(pidFile, fmt.Append(nil, h.broker.PID()), 0o600))
	h.run("rabbitmqctl wait --timeout 60 " + pidFile)
}

// host is a broker's machine, on which RabbitMQ's tools run.
type host struct {
	asked
	broker *launch.Broker
}

func startHost(t *testing.T) host {
	var program launch.Program
	if *onRabbitMQ {
		program = peer.RabbitMQ(t)
	} else {
		program = launch.MirrorMQ{Binary: systemtest.Binary(t)}
	}
	b := systemtest.Start(t, program, launch.Config{Dir: t.TempDir(), HTTP: true})
	return host{asked{t, b.HTTPURL(), b.URL()}, b}
}

// run returns the standard output of a tool, and ends the test if the tool fails.
func (h host) run(line string) string {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Context(), 3*wait.Patience)
	defer cancel()
	words := strings.Fields(line)
	cmd := launch.RabbitMQ{}.Tool(ctx, h.broker.Config, words[0], words[1:]...)
	if !*onRabbitMQ {
		cmd = exec.CommandContext(ctx, systemtest.Binary(h), words...)
		cmd.Env = append(os.Environ(), "MIRRORMQ_API=", "MIRRORMQ_DATA="+h.broker.Config.DataDir())
	}
	var complaint strings.Builder
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		h.Fatalf("%s: %v, want success: %s%s", line, err, out, &complaint)
	}
	return string(out)
}

func (h host) expectMaintenance(is bool, words string) {
	h.Helper()
	status := gjson.Parse(h.run("rabbitmq-diagnostics --formatter json status"))
	if got := status.Get("is_under_maintenance").Raw; got != fmt.Sprint(is) {
		h.Errorf("is_under_maintenance is %q, want %t", got, is)
	}
	testsupport.ExpectText(h, "the active plugins", status.Get("active_plugins").Raw, `"rabbitmq_management"`)
	cluster := gjson.Parse(h.run("rabbitmqctl --formatter json cluster_status"))
	testsupport.ExpectText(h, "the cluster's status", cluster.Get("maintenance_status").Raw, `:"`+words+`"`)
}
