package image

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// guestWarning is part of the warning that guest can log in from other hosts.
const guestWarning = "guest can log in from other hosts"

func TestGuestLogsInAndMessagesOutliveTheContainer(t *testing.T) {
	p := fromTestdata(t, "plain")
	c := p.up()["rabbitmq"].healthy()
	c.logged(guestWarning)
	c.brokerRunsAs("999")
	c.login("guest:guest", "").store("orders", "first")
	c.serves("http://guest:guest@"+c.published("15672")+"/api/queues", nil, `"orders"`)
	c.serves("http://"+c.published("15692")+"/metrics", nil, "rabbitmq_queues")
	c.guards("http://"+c.published("15692")+"/metrics/per-object", "")
	c.guards("http://guest:guest@"+c.published("15672")+"/api/queues", "rebound.example.com")
	must(t, c.process.Process.Signal(syscall.SIGHUP))
	c.logged("SIGHUP: certificates")
	c.stop(syscall.SIGTERM)

	c = p.up()["rabbitmq"].healthy() // The new container has another host name.
	c.logged(guestWarning)
	c.login("guest:guest", "").store("orders", "second")
	c.kill()

	c.boot() // The pid file of the killed broker is still there.
	k := c.healthy().login("guest:guest", "")
	k.receives("orders", "first")
	k.receives("orders", "second")
	c.stop(syscall.SIGINT)
}

func TestTheImageHasWorkingTools(t *testing.T) {
	c := fromTestdata(t, "plain").up()["rabbitmq"].healthy()
	for _, tool := range []struct{ script, want string }{
		{`for link in $(find /usr/bin -type l); do [ "$(readlink $link)" != busybox ] || busybox --list | grep -qxF "${link##*/}" || exit; done`, ""},
		{`echo 'a\nb'`, "a\nb"},
		{`bash -c 'exec 3<>/dev/tcp/rabbitmq/5672' && nc -z localhost 5672 && ! nc -z localhost 5673`, ""},
		{`wget -qO- http://guest:guest@localhost:15672/api/aliveness-test/%2F`, `"ok"`},
		{`gosu rabbitmq id; su-exec rabbitmq:root id`, "uid=999(rabbitmq) gid=999(rabbitmq) groups=999(rabbitmq)\nuid=999(rabbitmq) gid=0(root)"},
		{`! apt-get install -y curl`, "COPY a static program"},
		{`rabbitmq-server; echo "exit $?"; rabbitmqctl -q wait /var/lib/rabbitmq/mnesia/*.pid`, "stop it first with rabbitmqctl shutdown\nexit 2"},
		{`rabbitmq-queues help && rabbitmq-plugins list -e -m`, "rabbitmq_prometheus"},
		{`cd /usr/share; ls doc/bash-static/copyright doc/libc6/copyright common-licenses/GPL-3 && cat doc/SOURCES`, "built from busybox="},
	} {
		c.prints(tool.script, tool.want)
	}
}

func TestVariablesCreateTheDefaultUserUnderAnyUID(t *testing.T) {
	c := fromTestdata(t, "default-user").up()["broker"].healthy()
	c.prints("stat -c %u /proc/$(cat /var/lib/rabbitmq/mnesia/sales@broker.pid)", "4711")
	c.login("shop:s3cret-word", "sales").store("orders", "first")
	c.refuses("guest:guest")
	c.prints("rabbitmqctl -n sales@broker -q list_queues -p sales name messages", "orders\t1")
	c.stop(syscall.SIGTERM)
	if strings.Contains(c.log(), "s3cret-word") {
		t.Error("the log should not contain the password")
	}
}

func TestDefinitionsLoadAtTheStartAndAVolumeAtMnesiaKeepsTheData(t *testing.T) {
	p := fromTestdata(t, "definitions")
	c := p.up()["rabbitmq"].healthy()
	c.login("billing:ledger", "accounts").send("invoices", "invoice.created", "first")
	c.refuses("guest:guest")
	c.prints("stat -c %u:%g /var/lib/rabbitmq/mnesia /var/log/rabbitmq", "999:0\n0:0\n")
	c.stop(syscall.SIGTERM)
	p.up()["rabbitmq"].healthy().login("billing:ledger", "accounts").receives("to-print", "first")
}

func TestClientsConnectOnlyWithTLS(t *testing.T) {
	p := fromTestdata(t, "tls")
	authority := testcert.NewAuthority(t)
	server := authority.Issue("rabbitmq")
	for name, source := range map[string]string{"ca.pem": authority.CAFile, "server.pem": server.CertFile, "server.key": server.KeyFile} {
		must(t, run("install", "-D", "-m", "644", source, filepath.Join(p.dir, "certs", name)))
	}
	c := p.up()["rabbitmq"].healthy()
	secure := &tls.Config{RootCAs: authority.Roots(), ServerName: "127.0.0.1", Certificates: []tls.Certificate{authority.Issue("shop").TLS}}
	c.dial("amqps://guest:guest@"+c.published("5671"), secure).store("orders", "first")
	c.serves("https://guest:guest@"+c.published("15671")+"/api/queues", secure, `"orders"`)
	c.prints("! nc -z localhost 5672 && rabbitmqctl -q list_queues", "orders")
}

func TestAScriptAddsUsersBesideTheStartingBroker(t *testing.T) {
	c := fromTestdata(t, "background-setup").up()["rabbitmq"].healthy()
	c.logged("setup is done")
	c.login("worker:pick-and-pack", "warehouse").store("parcels", "first")
	c.refuses("guest:guest")
	c.stop(syscall.SIGTERM)
}

func TestAScriptConfiguresADetachedBrokerAndRestartsIt(t *testing.T) {
	c := fromTestdata(t, "detached").up()["rabbitmq"]
	c.logged("broker is ready") // Only the broker in the foreground logs here.
	c.healthy().login("dev:dev-word", "").store("orders", "first")
	c.prints("grep -c 'broker is ready' /var/log/rabbitmq/*.log", "2\n")
	c.stop(syscall.SIGTERM)
}

func TestAScriptWaitsInALoopAndShutsTheBrokerDown(t *testing.T) {
	c := fromTestdata(t, "wait-loop").up()["rabbitmq"].healthy()
	c.logged("topology is ready")
	c.brokerRunsAs("999")
	k := c.login("guest:guest", "")
	k.send("events", "user.created", "first")
	k.receives("audit", "first")
	c.stop(syscall.SIGTERM)
	if _, err := os.Stat(c.root + "/tmp/broker.pid"); !os.IsNotExist(err) {
		t.Errorf("the pid file should be gone after the stop, but looking for it returns %v", err)
	}
}

func TestHooksOfAChartPrepareTheBroker(t *testing.T) {
	all := fromTestdata(t, "chart-hooks").up()
	all["setup"].exits(0)
	c := all["rabbitmq"]
	c.login("app:app-word", "app").receives("jobs", "hello")
	c.prints("rabbitmqctl -q list_policies", "expire-replies")
	_, _ = c.try("rabbitmqctl", "shutdown") // The preStop hook. It dies with the container.
	c.endsCleanly()
}

func TestAnEntryPointWritesTheConfiguration(t *testing.T) {
	p := fromTestdata(t, "own-entrypoint")
	c := p.up()["rabbitmq"].healthy()
	c.brokerRunsAs("999")
	c.login("ops:from-a-file", "").store("orders", "first")
	if strings.Contains(c.log(), "MNESIA_BASE") {
		t.Error("the log should not list MNESIA_BASE as unused")
	}
	c.stop(syscall.SIGTERM)
	c = p.up()["rabbitmq"].healthy()
	c.login("ops:from-a-file", "").receives("orders", "first")

	c.stop(syscall.SIGTERM)
	must(t, os.WriteFile(c.root+"/etc/rabbitmq/rabbitmq.conf", []byte("auth_backends.1 = amqp\n"), 0o644))
	c.boot()
	c.exits(2)
	c.logged("auth_backends")
	c.start([]string{"rabbitmq-server", "-detached"})
	c.exits(2)
	c.logged("auth_backends")
}

func TestArgumentsForErlangAreAppliedOrRefused(t *testing.T) {
	c := fromTestdata(t, "plain").create("rabbitmq")
	c.Cmd = []string{"rabbitmq-server", "-rabbit", "auth_backends", "[rabbit_auth_backend_amqp]"}
	c.boot()
	c.exits(2)
	c.logged("auth_backends")
	c.Cmd = []string{"rabbitmq-server", "+S", "2", "-rabbit", "loopback_users", `[<<"guest">>]`}
	c.boot()
	c.healthy().refuses("guest:guest")
}

// Compose keeps an anonymous volume when it recreates a container, but loses it after `down`.
func TestEarlierDataDoNotHideANewPlaceForTheData(t *testing.T) {
	c := fromTestdata(t, "plain").up()["rabbitmq"].healthy()
	c.login("guest:guest", "").store("orders", "first")
	c.stop(syscall.SIGTERM)
	c.bind(t.TempDir(), "/var/lib/rabbitmq/mnesia", false)
	c.boot()
	c.exits(2)
	c.logged("Move that directory into /var/lib/rabbitmq/mnesia")
	c.start([]string{"mv", "/var/lib/rabbitmq/mirrormq", "/var/lib/rabbitmq/mnesia"})
	c.exits(0)
	c.boot()
	c.healthy().login("guest:guest", "").receives("orders", "first")
}

func TestTheBrokerRefusesRabbitMQsData(t *testing.T) {
	p := fromTestdata(t, "old-volume")
	c := p.up()["rabbitmq"]
	c.exits(2)
	c.logged("/var/lib/rabbitmq/mnesia/rabbit@earlier holds RabbitMQ's data")
	c.logged("rabbitmqctl export_definitions")
	if left, err := filepath.Glob(p.dir + "/data/*"); err != nil || len(left) != 1 {
		t.Errorf("the volume holds %q (error %v), want only mnesia", left, err)
	}

	must(t, os.RemoveAll(p.dir+"/data")) // Follow the last two steps of the instructions that the broker logged.
	c = p.up()["rabbitmq"].healthy()
	must(t, run("cp", "testdata/definitions/definitions.json", c.root+"/all.json"))
	c.prints("rabbitmqctl import_definitions all.json", "")
	c.login("billing:ledger", "accounts").send("invoices", "invoice.created", "first")
}

func TestAUserThatCannotWriteTheVolumeIsTold(t *testing.T) {
	p := fromTestdata(t, "definitions")
	c := p.create("rabbitmq")
	c.User = "4711"
	c.boot()
	c.exits(2)
	c.logged("user 4711 can't keep the data in /var/lib/rabbitmq/mnesia; make that user the owner")
}

func TestAListOfNodesAndACookieFormACluster(t *testing.T) {
	all := fromTestdata(t, "cluster").up()
	all["north"].healthy().prints("rabbitmqctl await_online_nodes 3 && rabbitmqctl cluster_status", "rabbit@west")
	all["north"].login("guest:guest", "").store("orders", "first")
	all["west"].healthy().login("guest:guest", "").receives("orders", "first")
}

func TestTheManualStartsOneBroker(t *testing.T) {
	p := fromManual(t, "One broker", map[string]string{"PASSWORD": "open-sesame"})
	c := p.up()["rabbitmq"].healthy()
	c.login("admin:open-sesame", "").store("orders", "first")
	c.refuses("guest:guest")
	c.stop(syscall.SIGTERM)
	p.up()["rabbitmq"].healthy().login("admin:open-sesame", "").receives("orders", "first")
}

func TestTheManualStartsThreeBrokers(t *testing.T) {
	all := fromManual(t, "Three brokers", map[string]string{"PASSWORD": "open-sesame", "SECRET": strings.Repeat("5e", 32)}).up()
	for _, c := range all {
		c.healthy()
	}
	all["mq1"].prints("rabbitmqctl cluster_status", "mq3")
	all["mq1"].login("admin:open-sesame", "").store("orders", "first")
	all["mq2"].refuses("guest:guest")
	all["mq1"].kill()
	all["mq2"].login("admin:open-sesame", "").send("", "orders", "second")
	all["mq1"].boot()
	k := all["mq1"].healthy().login("admin:open-sesame", "")
	k.receives("orders", "first")
	k.receives("orders", "second")
}
