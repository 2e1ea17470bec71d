package rabbitmqctl

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// serveLocally starts a broker that the tools find through its data directory.
func serveLocally(t *testing.T) *clitest.Served {
	data := filepath.Join(t.TempDir(), "data")
	t.Setenv("MIRRORMQ_DATA", data)
	return clitest.ServeAt(t, data, "--name", "b1")
}

// run runs a tool with the words of a command line.
func run(t *testing.T, line string) clitest.Result {
	t.Helper()
	return clitest.Run(t, "", strings.Fields(line)...)
}

func receive[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(time.Minute):
		t.Fatalf("no %T arrived within a minute, want one", value)
	}
	return value
}

func TestClientsAreSuspendedStoppedAndServedAgain(t *testing.T) {
	s := serveLocally(t)
	run(t, "rabbitmqctl wait /no/such.pid -q").Want(t, exit.OK)
	c, ch := clitest.Connect(t, s.AMQP)
	closed := c.NotifyClose(make(chan *amqp091.Error, 1))

	run(t, "rabbitmqctl suspend_listeners").Want(t, exit.OK)
	if _, err := amqp091.Dial(s.AMQP); err == nil {
		t.Error("a client connected after suspend_listeners, want a closed port")
	}
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Errorf("an open connection failed after suspend_listeners, want it to go on: %v", err)
	}
	run(t, "rabbitmq-diagnostics check_protocol_listener amqp").Want(t, exitUnavailable, "No listener")
	run(t, "rabbitmqctl resume_listeners").Want(t, exit.OK)
	clitest.Connect(t, s.AMQP)

	run(t, "rabbitmqctl stop_app").Want(t, exit.OK)
	if e := receive(t, closed); e == nil || e.Code != amqp091.ConnectionForced {
		t.Errorf("stop_app closed the connection with %v, want code 320", e)
	}
	run(t, "rabbitmq-diagnostics check_running").Want(t, exitUnavailable)
	run(t, "rabbitmqctl node_health_check").Want(t, exitFailed, "start_app")
	run(t, "rabbitmq-diagnostics check_port_connectivity").Want(t, exitUsage, "start_app")
	run(t, "rabbitmqctl resume_listeners").Want(t, exitUsage, "start_app")
	run(t, "rabbitmqctl start_app").Want(t, exit.OK)
	clitest.Connect(t, s.AMQP)

	run(t, "rabbitmqctl suspend_listeners").Want(t, exit.OK) // A suspended port must not delay the stop.
	run(t, "rabbitmqctl shutdown").Want(t, exit.OK)
	receive(t, s.Ended)
	if !s.Cmd.ProcessState.Success() {
		t.Errorf("the broker ended with %v, want exit code 0", s.Cmd.ProcessState)
	}
	run(t, "rabbitmqctl stop").Want(t, exitUnavailable)
	run(t, "rabbitmqctl stop --idempotent").Want(t, exit.OK)
	run(t, "rabbitmqctl wait --pid "+strconv.Itoa(s.Cmd.Process.Pid)).Want(t, exitFailed, "process is not running")
	run(t, "rabbitmqctl wait some.pid --timeout 0").Want(t, exitTimeout)
}

func TestNewLimitsBlockAndUnblockPublishers(t *testing.T) {
	s := serveLocally(t)
	defer s.End(t)
	for _, limit := range []struct{ raise, clear, reason string }{
		{"set_vm_memory_high_watermark 0", "set_vm_memory_high_watermark absolute 4GiB", "low on memory"},
		{"set_disk_free_limit 900000GB", "set_disk_free_limit mem_relative 0", "low on disk"},
	} {
		c, ch := clitest.Connect(t, s.AMQP)
		blocked := c.NotifyBlocked(make(chan amqp091.Blocking, 2))
		run(t, "rabbitmqctl "+limit.raise).Want(t, exit.OK)
		run(t, "rabbitmq-diagnostics check_local_alarms").Want(t, exitUnavailable, "alarm on node b1")
		testsupport.Must(t, ch.Publish("", "nowhere", false, false, amqp091.Publishing{}))
		if b := receive(t, blocked); !b.Active || b.Reason != limit.reason {
			t.Errorf("%s: the publisher got %+v, want to be blocked as %q", limit.raise, b, limit.reason)
		}
		run(t, "rabbitmqctl "+limit.clear).Want(t, exit.OK)
		if b := receive(t, blocked); b.Active {
			t.Errorf("%s: the publisher got %+v, want to be unblocked", limit.clear, b)
		}
	}
	for _, wrong := range []string{"2", "NaN", "absolute much"} {
		run(t, "rabbitmqctl set_vm_memory_high_watermark "+wrong).Want(t, exitBadData, "Bad argument")
	}
	run(t, "rabbitmqctl set_log_level error").Want(t, exit.OK)
	run(t, "rabbitmqctl add_vhost unlogged").Want(t, exit.OK)
	run(t, "rabbitmqctl set_log_level info").Want(t, exit.OK)
	run(t, "rabbitmqctl add_vhost logged").Want(t, exit.OK)
	if log := s.Stderr.WaitFor(t, "name=logged"); strings.Contains(log, "unlogged") {
		t.Errorf("want no record of level info while the level is error: %s", log)
	}
}

func TestOneOfSeveralBrokersIsStoppedOnlyByName(t *testing.T) {
	amqpURL, url := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_API", url+","+url)
	for _, line := range []string{"stop --idempotent", "stop_app", "stop_app -n rabbit@localhost"} {
		run(t, "rabbitmqctl "+line).Want(t, exitUnavailable, "--node b1")
	}
	clitest.Connect(t, amqpURL)
	run(t, "rabbitmqctl stop_app -n rabbit@b1").Want(t, exit.OK)
	run(t, "rabbitmq-diagnostics check_running").Want(t, exitUnavailable)
}

func TestTheStatusForSystemdShowsClosedPorts(t *testing.T) {
	b, err := broker.Start(t.Context(), broker.Config{Name: "b1", Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0"})
	testsupport.Must(t, err)
	defer func() { _ = b.Stop(t.Context()) }()
	t.Setenv("MIRRORMQ_API", "http://"+b.HTTPAddr().String())
	run(t, "rabbitmqctl stop_app").Want(t, exit.OK)
	if got := b.Condition(); !strings.Contains(got, "ports are closed") {
		t.Errorf("the status after stop_app is %q, want it to say that the ports are closed", got)
	}
}

func TestOnlyAdministratorsControlTheBroker(t *testing.T) {
	_, url := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_API", url)
	run(t, "rabbitmqctl stop").Want(t, exitUnavailable, "embeds this broker")
	hash := strings.TrimSpace(run(t, "rabbitmqctl hash_password secret").Stdout)
	clitest.Run(t, `{"users":[{"name":"watcher","tags":["monitoring"],"password_hash":"`+hash+`"}]}`, "rabbitmqctl", "import_definitions").Want(t, exit.OK)
	t.Setenv("MIRRORMQ_API", strings.Replace(url, "guest:guest", "watcher:secret", 1))
	for _, line := range []string{"stop", "stop_app", "force_gc", "set_disk_free_limit 1"} {
		run(t, "rabbitmqctl "+line).Want(t, exitUnavailable, "Not administrator")
	}
}

func TestAChartsHookPassesAtTheStart(t *testing.T) {
	const synced = "rabbitmq-diagnostics check_if_new_quorum_queue_replicas_have_finished_initial_sync"
	t.Setenv("MIRRORMQ_DATA", t.TempDir())
	run(t, "rabbitmqctl force_boot").Want(t, exit.OK, "mirrormq recover").WantOut(t, "")
	run(t, synced).Want(t, exitUnavailable, "no broker")
	defer serveLocally(t).End(t)
	run(t, synced+" -q").Want(t, exit.OK).WantOut(t, "Node b1 reported no queues with promotable replicas\n")
}
