package rabbitmqctl

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// node is a broker that runs with RabbitMQ's files.
type node struct {
	*clitest.Served
	dir string
	at  map[string]string // the address of each listener's key
}

// prepareNode writes a rabbitmq.conf with a free address for each key, and points the tools at it. No plugin is enabled.
func prepareNode(t *testing.T, conf string, keys ...string) *node {
	t.Helper()
	n := &node{dir: t.TempDir(), at: map[string]string{}}
	free, err := freeport.Addresses(len(keys))
	testsupport.Must(t, err)
	for i, key := range keys {
		n.at[key] = free[i]
		host, port, _ := net.SplitHostPort(free[i])
		if strings.HasSuffix(key, ".tcp") {
			conf += fmt.Sprintf("\n%s.ip = %s\n%[1]s.port = %[3]s", key, host, port)
		} else {
			conf += fmt.Sprintf("\n%s = %s", key, free[i])
		}
	}
	testsupport.Must(t, os.WriteFile(filepath.Join(n.dir, "rabbitmq.conf"), []byte(conf), 0o600))
	t.Setenv("MIRRORMQ_RABBITMQ_CONFIG", n.dir)
	t.Setenv("MIRRORMQ_DATA", filepath.Join(n.dir, "data"))
	return n
}

func startNode(t *testing.T, conf string, keys ...string) *node {
	t.Helper()
	n := prepareNode(t, conf, keys...)
	n.Served = clitest.ServeAt(t, filepath.Join(n.dir, "data"))
	return n
}

func wantClosed(t *testing.T, address string) {
	t.Helper()
	if socket, err := net.Dial("tcp", address); err == nil {
		socket.Close()
		t.Fatalf("%s accepts connections, want a closed port", address)
	}
}

func wantStatus(t *testing.T, url string, status int) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	testsupport.Must(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testsupport.Must(t, err)
	response.Body.Close()
	if response.StatusCode != status {
		t.Fatalf("%s answers %d, want %d", url, response.StatusCode, status)
	}
}

const (
	mqttKey, stompKey, streamKey = "mqtt.listeners.tcp.1", "stomp.listeners.tcp.1", "stream.listeners.tcp.1"
	webSTOMPKey, metricsKey      = "web_stomp.tcp", "prometheus.tcp"
)

func TestPluginsOpenAndCloseTheirPortsAndOtherConnectionsStay(t *testing.T) {
	n := startNode(t, "", mqttKey, stompKey, streamKey, webSTOMPKey, metricsKey)
	_, channel := clitest.Connect(t, n.AMQP)
	for range 2 {
		for _, address := range n.at {
			wantClosed(t, address)
		}
		r := run(t, "rabbitmq-plugins enable rabbitmq_mqtt rabbitmq_web_stomp rabbitmq_stream rabbitmq_prometheus").Want(t, exit.OK)
		testsupport.ExpectText(t, "the change", r.Stdout, "started 7 plugins")
		run(t, "rabbitmq-plugins is_enabled rabbitmq_mqtt rabbitmq_stomp rabbitmq_stream").Want(t, exit.OK)
		device := mqtttest.Dial(t, n.at[mqttKey], 4).Connect("client=device clean=1")
		stomp := stomptest.Dial(t, n.at[stompKey]).Login()
		streamtest.Open(t, n.at[streamKey], "guest", "guest")
		wantStatus(t, "http://"+n.at[metricsKey]+"/metrics", http.StatusOK)
		web := stomptest.Dial(t, n.at[webSTOMPKey])
		_, err := web.Upgrade("/ws", nil)
		testsupport.Must(t, err)

		run(t, "rabbitmq-plugins disable rabbitmq_mqtt").Want(t, exit.OK)
		device.ExpectEnd()
		stomp.Do("SEND destination:/queue/kept", "still here")
		run(t, "rabbitmq-plugins disable --all").Want(t, exit.OK)
		stomp.ExpectError("closed this port")
	}
	if q, err := channel.QueueDeclarePassive("kept", true, false, false, false, nil); err != nil || q.Messages != 2 {
		t.Errorf("the first AMQP connection sees %d messages (%v), want 2", q.Messages, err)
	}
	run(t, "rabbitmq-plugins enable rabbitmq_mqtt").Want(t, exit.OK)
	testsupport.Must(t, n.Cmd.Process.Signal(syscall.SIGHUP))
	n.Stderr.WaitFor(t, "are up to date")
	n.End(t)
	if log := n.Stderr.String(); strings.Contains(log, "level=ERROR") || strings.Contains(log, "take effect at the next start") {
		t.Errorf("want no error, and no flag that waits for a start, in the log: %s", log)
	}
}

func TestTheEventExchangeIsSwitchedInARunningBroker(t *testing.T) {
	n := startNode(t, "")
	defer n.End(t)
	_, channel := clitest.Connect(t, n.AMQP)
	declare := func(name string) {
		_, err := channel.QueueDeclare(name, true, false, false, false, nil)
		testsupport.Must(t, err)
	}
	declare("events")
	events, err := channel.Consume("events", "", true, false, false, false, nil)
	testsupport.Must(t, err)
	_, err = channel.Consume("events", "early", false, false, false, false, amqp091.Table{"x-priority": -1})
	testsupport.Must(t, err)
	expect := func(key, header, value string) {
		t.Helper()
		select {
		case e := <-events:
			if e.RoutingKey != key || e.Headers[header] != value {
				t.Fatalf("got the event %s %v, want %s for %s", e.RoutingKey, e.Headers, key, value)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no event %s for %s", key, value)
		}
	}

	run(t, "rabbitmq-plugins enable rabbitmq_event_exchange").Want(t, exit.OK)
	for _, key := range []string{"queue.created", "consumer.deleted"} {
		testsupport.Must(t, channel.QueueBind("events", key, "amq.rabbitmq.event", false, nil))
	}
	testsupport.Must(t, channel.Cancel("early", false))
	expect("consumer.deleted", "consumer_tag", "early")
	declare("first")
	expect("queue.created", "name", "first")

	run(t, "rabbitmq-plugins disable rabbitmq_event_exchange").Want(t, exit.OK)
	declare("unseen")
	run(t, "rabbitmq-plugins enable rabbitmq_event_exchange").Want(t, exit.OK)
	declare("second")
	expect("queue.created", "name", "second")
}

func TestAPluginGetsItsCertificateAndTheSettingsOfTheStart(t *testing.T) {
	const secureKey = "mqtt.listeners.ssl.1"
	authority := testcert.NewAuthority(t)
	own := authority.Issue("broker")
	n := startNode(t, "mqtt.listeners.tcp = none\nmqtt.allow_anonymous = false\n"+
		"ssl_options.certfile = "+own.CertFile+"\nssl_options.keyfile = "+own.KeyFile, secureKey)
	defer n.End(t)
	testsupport.Must(t, os.WriteFile(filepath.Join(n.dir, "rabbitmq.conf"), []byte("half an edit"), 0o600))
	run(t, "rabbitmq-plugins enable rabbitmq_mqtt").Want(t, exit.OK)
	dial := func() *mqtttest.Client {
		socket, err := tls.Dial("tcp", n.at[secureKey], &tls.Config{RootCAs: authority.Roots()})
		testsupport.Must(t, err)
		return mqtttest.New(t, socket, 4)
	}
	dial().Connect("client=known user=guest password=guest")
	anonymous := dial()
	anonymous.Send("CONNECT client=anonymous")
	anonymous.Expect("CONNACK reason=0x4")
}

func TestAPluginThatCannotListenSaysWhy(t *testing.T) {
	n := startNode(t, "mqtt.allow_anonymous = flase", mqttKey, stompKey, streamKey)
	defer n.End(t)
	run(t, "rabbitmq-plugins enable rabbitmq_mqtt").Want(t, exit.OK, "not running", "mqtt.allow_anonymous can't be applied")
	wantClosed(t, n.at[mqttKey])

	other, err := net.Listen("tcp", n.at[stompKey])
	testsupport.Must(t, err)
	defer other.Close()
	const enable = "rabbitmq-plugins enable rabbitmq_stomp rabbitmq_stream"
	run(t, enable).Want(t, exitFailed, "stomp: ", n.at[stompKey])
	streamtest.Open(t, n.at[streamKey], "guest", "guest")
	other.Close()
	run(t, enable).Want(t, exit.OK)
	stomptest.Dial(t, n.at[stompKey]).Login()
}

func TestANewPortWaitsWhileTheListenersAreSuspended(t *testing.T) {
	n := startNode(t, "", stompKey)
	defer n.End(t)
	run(t, "rabbitmqctl suspend_listeners").Want(t, exit.OK)
	run(t, "rabbitmq-plugins enable rabbitmq_stomp").Want(t, exit.OK)
	wantClosed(t, n.at[stompKey])
	run(t, "rabbitmqctl resume_listeners").Want(t, exit.OK)
	stomptest.Dial(t, n.at[stompKey]).Login()
}

func TestTheToolsFollowHTTPToTheManagementPluginsAddress(t *testing.T) {
	free, err := freeport.On("127.0.0.2", 1)
	if err != nil {
		testsupport.Impossible(t, "the test needs a second loopback address: "+err.Error())
	}
	_, port, _ := net.SplitHostPort(free[0])
	prepareNode(t, "management.tcp.ip = 127.0.0.2\nmanagement.tcp.port = "+port)
	clitest.Start(t, "serve", "--amqp", "127.0.0.1:0").Stderr.WaitFor(t, "broker is ready")
	wantClosed(t, free[0])

	other, err := net.Listen("tcp", free[0])
	testsupport.Must(t, err)
	defer other.Close()
	run(t, "rabbitmq-plugins enable rabbitmq_management").Want(t, exitFailed, free[0])
	other.Close()
	run(t, "rabbitmq-plugins enable rabbitmq_management").Want(t, exit.OK)
	wantStatus(t, "http://"+free[0], http.StatusOK)
	run(t, "rabbitmq-plugins disable rabbitmq_management").Want(t, exit.OK)
	wantClosed(t, free[0])
	run(t, "rabbitmqctl list_queues").Want(t, exit.OK)
}

func TestAPluginThatIsEnabledDuringTheStartRuns(t *testing.T) {
	n := prepareNode(t, "", stompKey)
	backbone, err := freeport.Addresses(2)
	testsupport.Must(t, err)
	flags := []string{"serve", "--amqp", "-", "--http", "127.0.0.1:0", "--cluster", "a=" + backbone[0] + ",b=" + backbone[1]}
	first := clitest.Start(t, append(flags, "--name", "a")...)
	first.Stderr.WaitFor(t, "clients are refused")
	run(t, "rabbitmq-plugins enable rabbitmq_stomp").Want(t, exit.OK)
	clitest.Start(t, append(flags, "--name", "b", "--data", t.TempDir(), "--stomp", "-")...)
	first.Stderr.WaitFor(t, "broker is ready")
	stomptest.Dial(t, n.at[stompKey]).Login()
}

func TestOneBrokersFileIsNotChangedForAnotherBroker(t *testing.T) {
	n := startNode(t, "", stompKey)
	defer n.End(t)
	run(t, "rabbitmq-plugins enable rabbitmq_stomp").Want(t, exit.OK)
	_, other := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_API", other)
	run(t, "rabbitmq-plugins disable rabbitmq_stomp").Want(t, exitUnavailable, "MIRRORMQ_API leads to")
	run(t, "rabbitmq-plugins is_enabled --offline rabbitmq_stomp").Want(t, exit.OK)
}
