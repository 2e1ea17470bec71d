package serve

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// rabbitDirectory returns a directory with the given files. DIR in a file's text is replaced with
// the directory's path.
func rabbitDirectory(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// wantRemote reads from the API as a client on another host. It checks the status, and that the
// answer contains each of the parts. If a part begins with "!", the rest of it must be absent.
func wantRemote(t *testing.T, s *clitest.Served, login, path string, status int, parts ...string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, strings.Replace(s.HTTP, "guest:guest", login, 1)+"/api/"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true
	request.Header.Set("X-Forwarded-For", "192.0.2.1")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status {
		t.Fatalf("%s as %s: got %d %s (error %v), want %d", path, login, response.StatusCode, body, err, status)
	}
	for _, part := range parts {
		if text, absent := strings.CutPrefix(part, "!"); strings.Contains(string(body), text) == absent {
			t.Errorf("%s: got %s, want %s", path, body, part)
		}
	}
}

const openGuest = "loopback_users.guest = false\n"

func TestTheDefaultUserIsCreatedAtTheFirstStartOnly(t *testing.T) {
	dir, data := rabbitDirectory(t, map[string]string{"rabbitmq.conf": openGuest + "default_permissions.write = ^w\nhipe_compile = true"}), t.TempDir()
	t.Setenv("RABBITMQ_DEFAULT_USER", "app")
	t.Setenv("RABBITMQ_DEFAULT_VHOST", "shop")
	for i, password := range []string{"first-secret", "second-secret"} {
		t.Setenv("RABBITMQ_DEFAULT_PASS", password)
		t.Setenv("RABBITMQ_NODENAME", fmt.Sprint("rabbit@host", i)) // A recreated container has another name.
		s := clitest.ServeAt(t, data, "--rabbitmq-config", dir)
		wantRemote(t, s, "app:first-secret", "users", 200, `"app"`, "!guest")
		wantRemote(t, s, "app:first-secret", "vhosts", 200, `"shop"`, `!"/"`)
		wantRemote(t, s, "app:first-secret", "permissions", 200, `"write":"^w"`)
		s.End(t)
		if log := s.Stderr.WaitFor(t, ""); strings.Count(log, "hipe_compile") != 1 || strings.Contains(log, password) {
			t.Errorf("want one line about hipe_compile, and no password, in the log: %s", log)
		}
	}
}

func TestGuestLogsInFromOtherHostsOnlyIfAllowed(t *testing.T) {
	data := t.TempDir()
	s := clitest.ServeAt(t, data, "--rabbitmq-config", t.TempDir())
	wantRemote(t, s, "guest:guest", "whoami", 401)
	s.End(t)
	s = clitest.ServeAt(t, data, "--rabbitmq-config", rabbitDirectory(t, map[string]string{"rabbitmq.conf": openGuest + "default_user = late\ndefault_pass = p"}))
	s.Stderr.WaitFor(t, "guest can log in from other hosts")
	s.Stderr.WaitFor(t, "the default user and password are ignored")
	wantRemote(t, s, "guest:guest", "users", 200, "!late")
	s.End(t)
}

func TestDefinitionsReplaceTheDefaultUser(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ user, tags, path, want string }{
		{"root", "administrator", "users", "!guest"},
		{"guest", "administrator", "vhosts", "shop"},
		{"viewer", "management", "whoami", "viewer"},
	} {
		s := clitest.ServeAt(t, t.TempDir(), "--rabbitmq-config", rabbitDirectory(t, map[string]string{
			"rabbitmq.conf": openGuest + "definitions.local.path = DIR",
			"1.json":        fmt.Sprintf(`{"users": [{"name": %q, "password": "p", "tags": %q}]}`, c.user, c.tags),
			"2.json":        `{"vhosts": [{"name": "shop"}]}`,
		}))
		wantRemote(t, s, c.user+":p", c.path, 200, c.want)
		wantRemote(t, s, "guest:guest", "whoami", 401)
		s.End(t)
	}
}

func TestUsersAddedToTheDefinitionsLaterCanLogIn(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	for _, step := range []struct {
		password, log string
		status        int
	}{{"", "no user can log in", 401}, {"first", "definitions applied", 200}, {"second", "keeps its password", 200}} {
		users := ""
		if step.password != "" {
			users = fmt.Sprintf(`{"name": "guest", "password": %q, "tags": "administrator"}`, step.password)
		}
		s := clitest.ServeAt(t, data, "--rabbitmq-config", rabbitDirectory(t, map[string]string{
			"rabbitmq.conf": openGuest + "load_definitions = DIR/all.json",
			"all.json":      `{"vhosts": [{"name": "shop"}], "users": [` + users + `]}`,
		}))
		s.Stderr.WaitFor(t, step.log)
		wantRemote(t, s, "guest:first", "whoami", step.status)
		s.End(t)
	}
}

func TestAScriptAddsGuestAfterDefinitionsWithoutAnAdministrator(t *testing.T) {
	for _, users := range []string{"", `{"name": "app", "password": "p", "tags": ""}`} {
		data := t.TempDir()
		dir := rabbitDirectory(t, map[string]string{
			"rabbitmq.conf": openGuest + "load_definitions = DIR/all.json",
			"all.json":      `{"users": [` + users + `]}`,
		})
		t.Setenv("MIRRORMQ_DATA", data)
		clitest.ServeAt(t, data, "--rabbitmq-config", dir).End(t)
		s := clitest.ServeAt(t, data, "--rabbitmq-config", dir) // A restart must not bring guest back.
		clitest.Run(t, "", "rabbitmqctl", "add_user", "guest", "mine").Want(t, 0)
		wantRemote(t, s, "guest:mine", "whoami", 401, "Not management user")
		clitest.Run(t, "", "rabbitmqctl", "set_user_tags", "guest", "administrator").Want(t, 0)
		wantRemote(t, s, "guest:mine", "users", 200)
		s.End(t)
	}
}

func TestADefaultVhostDoesNotReplaceAUsedOne(t *testing.T) {
	t.Parallel()
	data, dir := t.TempDir(), rabbitDirectory(t, map[string]string{"all.json": `{"exchanges": [{"name": "orders", "vhost": "/", "type": "topic", "durable": true}]}`})
	clitest.ServeAt(t, data, "--load-definitions", dir).End(t)
	s := clitest.ServeAt(t, data, "--default-vhost", "shop", "--remote-guest")
	wantRemote(t, s, "guest:guest", "definitions", 200, `"orders"`, `"shop"`)
	s.End(t)
}

func TestAllCommandsRefuseAWeakerConfiguration(t *testing.T) {
	t.Parallel()
	dir := rabbitDirectory(t, map[string]string{"advanced.config": "[{rabbit, [{auth_backends, [rabbit_auth_backend_amqp, rabbit_auth_backend_internal]}]}]."})
	serve := []string{"serve", "--rabbitmq-config", dir, "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0"}
	for _, args := range [][]string{serve, append(serve, "--check"), {"translate", dir}} {
		clitest.Run(t, "", args...).Want(t, exit.Usage, "advanced.config line 1, auth_backends.1: LESS SECURE")
	}
}

func TestATranslatedDirectoryConfiguresTheSameBroker(t *testing.T) {
	t.Parallel()
	dir := rabbitDirectory(t, map[string]string{"rabbitmq.conf": openGuest + "default_pass = p\nheartbeat = 7", "enabled_plugins": "[rabbitmq_management]."})
	want, err := configOf(t, "--rabbitmq-config", dir)
	if err != nil || want.HTTP != "0.0.0.0:15672" || want.Seed.GuestPassword != "p" {
		t.Fatalf("got %+v, %v, want the settings of the directory", want, err)
	}
	got, err := configOf(t, "--config", writeConfig(t, clitest.Run(t, "", "translate", dir).Want(t, exit.OK).Stdout))
	got.Logger, want.Logger = nil, nil
	if err != nil || fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestListedNodesFormACluster(t *testing.T) {
	free, err := freeport.On("127.0.0.2", 1)
	if err != nil {
		testsupport.Impossible(t, "the nodes share a port, so each needs a loopback address of its own: "+err.Error())
	}
	_, port, _ := net.SplitHostPort(free[0])
	t.Setenv("RABBITMQ_DIST_PORT", port)
	t.Setenv("RABBITMQ_ERLANG_COOKIE", "a cookie")
	hosts, conf := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}, "default_user = app\ndefault_pass = p\ndistribution.listener.interface = $(ADDRESS)\n"
	for i, host := range hosts {
		conf += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = rabbit@%s\n", i, host)
	}
	dir := rabbitDirectory(t, map[string]string{"rabbitmq.conf": conf})
	var brokers []*clitest.Process
	for _, host := range hosts {
		t.Setenv("ADDRESS", host)
		t.Setenv("RABBITMQ_NODENAME", "rabbit@"+host)
		brokers = append(brokers, clitest.Start(t, "serve", "--rabbitmq-config", dir, "--data", t.TempDir(), "--amqp", "-", "--http", "127.0.0.1:0"))
	}
	for _, b := range brokers {
		_, ready, _ := strings.Cut(b.Stderr.WaitFor(t, "broker is ready"), "broker is ready")
		s := &clitest.Served{HTTP: "http://guest:guest@" + clitest.AddressField.FindStringSubmatch(ready[strings.Index(ready, "http="):])[2]}
		wantRemote(t, s, "app:p", "nodes", 200, hosts...)
		wantRemote(t, s, "app:p", "users", 200, "!guest")
	}
}

func TestTheClusterNameAndTheDefaultQueueTypeCount(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	serve := func(name string) *clitest.Served {
		return clitest.ServeAt(t, data, "--rabbitmq-config", rabbitDirectory(t, map[string]string{
			"rabbitmq.conf":   openGuest + "default_queue_type = quorum\ncluster_name = " + name,
			"enabled_plugins": "[rabbitmq_exchange_federation,rabbitmq_queue_federation].",
		}))
	}
	s := serve("east")
	shell := clitest.Shell{URL: s.AMQP}
	shell.Run(t, "", "queue", "declare", "q").Want(t, exit.OK)
	shell.Run(t, `{"vhosts": [{"name": "old", "default_queue_type": "classic"}],
		"queues": [{"name": "i", "vhost": "/", "durable": true}, {"name": "i", "vhost": "old", "durable": true}],
		"parameters": [{"component": "federation-upstream", "vhost": "/", "name": "unused", "value": {"uri": "amqp:///old"}}]}`,
		"definitions", "import", "-").Want(t, exit.OK)
	for path, want := range map[string]string{
		"cluster-name": `"east"`, "vhosts/%2f": `"default_queue_type":"quorum"`,
		"queues/%2f/q": `"type":"quorum"`, "queues/%2f/i": `"type":"quorum"`, "queues/old/i": `"type":"classic"`,
	} {
		wantRemote(t, s, "guest:guest", path, 200, want)
	}
	s.End(t)
	s = serve("west")
	s.Stderr.WaitFor(t, "the cluster keeps its name")
	wantRemote(t, s, "guest:guest", "cluster-name", 200, `"east"`)
	s.End(t)
	if log := s.Stderr.String(); strings.Contains(log, "does not have this plugin") {
		t.Errorf("want no warning of the federation plugins: %s", log)
	}
}

func TestRabbitMQsValuesForNoLimitAreOfferedToClients(t *testing.T) {
	dir := rabbitDirectory(t, map[string]string{
		"rabbitmq.conf":   "heartbeat = 0\nchannel_max = 0\nframe_max = 0",
		"advanced.config": "[{rabbitmq_web_stomp_examples, [{listener, [{port, 15670}]}]}].",
	})
	s := clitest.ServeAt(t, t.TempDir(), "--rabbitmq-config", dir)
	defer s.End(t)
	// A client without wishes of its own takes what the broker offers.
	c, err := amqp091.DialConfig(s.AMQP+"?heartbeat=0", amqp091.Config{ChannelMax: 65535, FrameSize: amqp091.FrameSizeUnlimited})
	testsupport.Must(t, err)
	defer c.Close()
	if got := c.Config; got.Heartbeat != 0 || got.FrameSize != 16<<20 || got.ChannelMax != 65535 {
		t.Errorf("the heartbeat, frame size and channels are %v, %d and %d, want 0s, 16 MiB and 65535", got.Heartbeat, got.FrameSize, got.ChannelMax)
	}
}
