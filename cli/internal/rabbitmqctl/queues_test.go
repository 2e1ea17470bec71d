package rabbitmqctl

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestQueuesAndConnectionsAreManagedWithoutAUser(t *testing.T) {
	s := serveLocally(t)
	defer s.End(t)
	clitest.Run(t, "a\nb\n", "publish", "--declare", "q", "--url", s.AMQP).Want(t, exit.OK)
	if r := run(t, "rabbitmq-queues peek q 2 --formatter json"); !strings.Contains(r.Stdout, `bytes)":"b"`) {
		t.Errorf("peek printed %+v, want the second message", r)
	}
	run(t, "rabbitmq-queues peek q 3").Want(t, exitUnavailable, "does not have a message")
	run(t, "rabbitmq-queues stream_status q").Want(t, exitUnavailable, "Cannot get stream status of a classic queue")
	clitest.Run(t, "", "queue", "declare", "s", "--type", "stream", "--url", s.AMQP).Want(t, exit.OK)
	if r := run(t, "rabbitmq-streams stream_status s --formatter json"); !strings.Contains(r.Stdout, `"role":"writer"`) {
		t.Errorf("stream_status printed %+v, want a writer", r)
	}
	run(t, "rabbitmqctl -s list_queues name type").WantOut(t, "q\tclassic\ns\tstream\n")
	run(t, "rabbitmqctl delete_queue s").Want(t, exit.OK)
	run(t, "rabbitmqctl delete_queue q --if-empty").Want(t, exitUsage, "Queue is not empty")
	run(t, "rabbitmqctl purge_queue q --if-empty").Want(t, exitUsage, "Invalid options") // The option belongs to another command.
	run(t, "rabbitmqctl -s list_queues").WantOut(t, "q\t2\n")
	clitest.Run(t, "", "publish", "q", "c", "--delay", "1h", "--url", s.AMQP).Want(t, exit.OK)
	run(t, "rabbitmqctl -s list_queues messages messages_ready messages_delayed messages_retried messages_deduplicated consumer_timeouts").WantOut(t, "3\t2\t1\t0\t0\t0\n")
	run(t, "rabbitmqctl purge_queue q").Want(t, exit.OK)
	run(t, "rabbitmqctl -s list_queues").WantOut(t, "q\t0\n")
	run(t, "rabbitmqctl -s list_bindings").WantOut(t, "\texchange\tq\tqueue\tq\t[]\n")

	c, ch := clitest.Connect(t, s.AMQP)
	closed := c.NotifyClose(make(chan *amqp091.Error, 1))
	if _, err := ch.Consume("q", "tag", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	other, _ := clitest.Connect(t, s.AMQP)
	run(t, "rabbitmqctl delete_queue q -u").Want(t, exitUsage, "Queue is in use")
	channel := strings.TrimSpace(run(t, "rabbitmqctl -s list_consumers channel_pid").Stdout)
	_, rest, _ := strings.Cut(run(t, "rabbitmqctl -s list_channels pid connection").Stdout, channel+"\t")
	pid, _, _ := strings.Cut(rest, "\n")
	run(t, "rabbitmqctl close_connection "+pid+" maintenance").Want(t, exit.OK)
	if e := receive(t, closed); e == nil || !strings.Contains(e.Reason, "maintenance") {
		t.Errorf("the consumer's connection ended with %v, want the given reason", e)
	}
	if _, err := other.Channel(); err != nil {
		t.Errorf("want the other connection to stay open: %v", err)
	}
	run(t, "rabbitmqctl -q delete_queue q").WantOut(t, "Queue was successfully deleted with 0 ready messages\n")
	run(t, "rabbitmqctl delete_queue q").Want(t, exitUsage, "Queue not found")

	run(t, `rabbitmqctl set_user_limits guest {"max-channels":1,"nosuch":1}`).Want(t, exitUnavailable, "nosuch")
	run(t, "rabbitmqctl -q list_user_limits").WantOut(t, "{}\n")
	run(t, "rabbitmqctl set_vhost_tags / a b").Want(t, exit.OK)
	run(t, "rabbitmqctl update_vhost_metadata / -d mine").Want(t, exit.OK)
	run(t, "rabbitmqctl -s list_vhosts description tags").WantOut(t, "mine\t[a, b]\n")
	run(t, "rabbitmqctl add_vhost kept").Want(t, exit.OK)
	run(t, "rabbitmqctl enable_vhost_deletion_protection kept").Want(t, exit.OK)
	run(t, "rabbitmqctl delete_vhost kept").Want(t, exitFailed)
	run(t, "rabbitmqctl disable_vhost_deletion_protection kept").Want(t, exit.OK)
	run(t, "rabbitmqctl delete_vhost kept").Want(t, exit.OK)
	run(t, "rabbitmqctl enable_vhost_protection_from_deletion /").Want(t, exit.OK)
	run(t, "rabbitmqctl delete_vhost /").Want(t, exitFailed)
	run(t, "rabbitmqctl set_permissions_globally guest a b c").Want(t, exit.OK)
	run(t, "rabbitmqctl -s list_permissions").WantOut(t, "guest\ta\tb\tc\n")
	r := run(t, `rabbitmqctl set_parameter shovel s {"src-uri":"amqp://u:secret@127.0.0.1:1","src-queue":"a","dest-uri":"amqp://"}`).Want(t, exit.OK)
	if strings.Contains(r.Stdout, "secret") {
		t.Errorf("set_parameter printed %q, want no password", r.Stdout)
	}
	run(t, `rabbitmqctl set_parameter shovel {"src-uri":"amqp://u:secret@127.0.0.1:1"}`).Want(t, exitUsage, "amqp://***@127.0.0.1:1")
}

func TestAUsersConnectionsAreClosedEverywhereOrTheCommandFails(t *testing.T) {
	amqpURL, url := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_API", url)
	c, _ := clitest.Connect(t, amqpURL)
	closed := c.NotifyClose(make(chan *amqp091.Error, 1))
	run(t, "rabbitmqctl close_all_user_connections guest revoked").Want(t, exit.OK)
	if e := receive(t, closed); e == nil || !strings.Contains(e.Reason, "revoked") {
		t.Errorf("the connection ended with %v, want the given reason", e)
	}

	incomplete := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			http.Error(w, `{"error":"no_answer","reason":"b2 does not answer"}`, http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("[]"))
	}))
	defer incomplete.Close()
	t.Setenv("MIRRORMQ_API", incomplete.URL)
	run(t, "rabbitmqctl close_all_user_connections guest revoked").Want(t, exitUnavailable, "b2 does not answer")
}

func TestClosingAllConnectionsFailsIfABrokerThatMattersIsSilent(t *testing.T) {
	for _, c := range []struct {
		options, missing string
		code             int
		stderr           string
	}{
		{"", "b2", exitUnavailable, "from b2"},
		{"--global", "b2", exit.OK, ""},
		{"--global", "b2, b1", exitUnavailable, "from b2, b1"},
	} {
		incomplete := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Missing-Brokers", c.missing)
			_, _ = w.Write([]byte(map[string]string{"/api/overview": `{"node":"b1"}`, "/api/connections": "[]"}[r.URL.Path]))
		}))
		t.Cleanup(incomplete.Close)
		t.Setenv("MIRRORMQ_API", incomplete.URL)
		run(t, "rabbitmqctl close_all_connections bye "+c.options).Want(t, c.code, c.stderr)
	}
}

func TestExportedDefinitionsAreTheOnlyOutput(t *testing.T) {
	t.Setenv("MIRRORMQ_API", clitest.FakeAPI(t, map[string]string{"/api/definitions": `{"users":[]}`}))
	run(t, "rabbitmqctl export_definitions - --formatter json").WantOut(t, `{"users":[]}`)
}

func TestAnOptionWithoutItsValueIsRefused(t *testing.T) {
	t.Setenv("MIRRORMQ_API", clitest.FakeAPI(t, nil))
	for _, line := range []string{"--pid wait", "--limit close_all_connections a b"} {
		run(t, "rabbitmqctl "+line).Want(t, exitUsage, "needs a value")
	}
}

func TestAReplacedCommandFailsWithOneLine(t *testing.T) {
	for _, r := range replacements {
		for name := range strings.FieldsSeq(r.commands) {
			if said := run(t, "rabbitmqctl -q "+name+" --any argument").Want(t, exitUnavailable, r.instead).Stderr; strings.Count(said, "\n") != 1 {
				t.Errorf("%s printed %q, want one line", name, said)
			}
		}
	}
}

func TestConnectionsAreListedByProtocol(t *testing.T) {
	t.Setenv("MIRRORMQ_API", clitest.FakeAPI(t, map[string]string{"/api/connections": `[{"name":"a","protocol":"AMQP 0-9-1"},
{"name":"MQTT clean sessions","protocol":"MQTT"},
{"name":"m","protocol":"Web MQTT 5.0","client_properties":{"client_id":"lamp"}},{"name":"s","protocol":"STOMP 1.2","user":"app"}]`}))
	run(t, "rabbitmqctl list_mqtt_connections").WantOut(t, "Listing MQTT connections ...\nclient_id\tconn_name\nlamp\tm\n")
	run(t, "rabbitmqctl -s list_stomp_connections conn_name user").WantOut(t, "s\tapp\n")
}
