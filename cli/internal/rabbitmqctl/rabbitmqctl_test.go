package rabbitmqctl

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The expected output comes from RabbitMQ 3.10's tools, minus the parts that MirrorMQ lacks. A text
// that ends with … is matched as a prefix.
func TestRabbitMQsToolsManageTheBroker(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	s := clitest.ServeAt(t, data, "--name", "b1", "--cluster-name", "east")
	t.Setenv("MIRRORMQ_API", "")
	t.Setenv("MIRRORMQ_DATA", data)
	exported := filepath.Join(t.TempDir(), "definitions.json")
	for _, c := range []struct {
		line   string
		code   int
		stdout string
		stderr string
	}{
		{"ping -q", 0, "Ping succeeded\n", ""},
		{"check_running", 0, "Checking if RabbitMQ is running on node b1 ...\nRabbitMQ on node b1 is fully booted and running\n", ""},
		{"check_local_alarms -q", 0, "", ""},
		{"check_port_connectivity -q", 0, "Successfully connected to ports …", ""},
		{"await_startup", 0, "", ""},
		{"status", 0, "Status of node b1 ...\nRuntime\n\nOS PID: …", ""},
		{"-q status --formatter json", 0, `{"active_plugins":["rabbitmq_amqp1_0","rabbitmq_auth_backend_cache",…`, ""},
		{"cluster_status", 0, "Cluster status of node b1 ...\nBasics\n\nCluster name: east\n\nDisk Nodes\n\nb1\n\nRunning Nodes\n\nb1\n\nVersions\n\nb1: RabbitMQ …", ""},
		{"add_vhost shop --description mine", 0, "Adding vhost \"shop\" ...\n", ""},
		{"add_vhost shop", 0, "Adding vhost \"shop\" ...\n", ""},
		{"-s list_vhosts name description", 0, "/\tDefault virtual host\nshop\tmine\n", ""},
		{"add_user app secret -q", 0, "", ""},
		{"add_user app secret", 70, "Adding user \"app\" ...\n", "Error:\nUser \"app\" already exists\n"},
		{"add_user", 64, "", "Error (argument validation): not enough arguments.\n…"},
		{"add_user other", 65, "Adding user \"other\" ...\nPassword: \n", "Error:\nPassword is not provided via argument or stdin\n"},
		{"change_password app other", 0, "Changing password for user \"app\" ...\n", ""},
		{"change_password nobody other -q", 67, "", "Error:\nUser \"nobody\" does not exist\n"},
		{"set_user_tags app management policymaker", 0, "Setting tags for user \"app\" to [management, policymaker] ...\n", ""},
		{"set_user_tags nobody management -q", 67, "", "Error:\nUser \"nobody\" does not exist\n"},
		{"set_permissions -p shop app .* ^$ ^a", 0, "Setting permissions for user \"app\" in vhost \"shop\" ...\n", ""},
		{"set_permissions -q -p none app .* .* .*", 69, "", "Error:\nVirtual host none does not exist\n"},
		{"set_permissions -q -p shop nobody .* .* .*", 67, "", "Error:\nUser nobody does not exist\n"},
		{"set_permissions -q -p shop app ( .* .*", 69, "", "Error:\n…"},
		{"authenticate_user -q app other", 0, "Success\n", ""}, // set_user_tags has not changed the password.
		{"authenticate_user -q app secret", 65, "", "Error:\nfailed to authenticate user \"app\"\n"},
		{"list_user_permissions -q app", 0, "vhost\tconfigure\twrite\tread\nshop\t.*\t^$\t^a\n", ""},
		{"list_user_topic_permissions app --formatter json", 0, "[\n]\n", ""},
		{"set_topic_permissions -p shop app a/b ^w ^r", 0, "Setting topic permissions on \"a/b\" for user \"app\" in vhost \"shop\" ...\n", ""},
		{"set_topic_permissions -q -p shop app logs .* ^$", 0, "", ""},
		{"set_topic_permissions -q nobody logs .* .*", 67, "", "Error:\nUser nobody does not exist\n"},
		{"list_user_topic_permissions -q app", 0, "vhost\texchange\twrite\tread\nshop\ta/b\t^w\t^r\nshop\tlogs\t.*\t^$\n", ""},
		{"clear_topic_permissions -q -p shop app a/b", 0, "", ""},
		{"list_topic_permissions -q -p shop", 0, "user\texchange\twrite\tread\napp\tlogs\t.*\t^$\n", ""},
		{"clear_topic_permissions -p shop app", 0, "Clearing topic permissions for user \"app\" in vhost \"shop\" ...\n", ""},
		{"clear_topic_permissions -q -p shop app", 0, "", ""},
		{"list_topic_permissions -q -p shop", 0, "", ""},
		{"clear_password -q app", 0, "", ""},
		{"authenticate_user -q app other", 65, "", "Error:\nfailed to authenticate user \"app\"\n"},
		{"set_permissions --vhost= app .* .* .*", 64, "", "Error (argument validation): --vhost is empty\n…"},
		{"delete_vhost shop --dry-run", 0, "", ""},
		{"list_permissions -p shop", 0, "Listing permissions for vhost \"shop\" ...\nuser\tconfigure\twrite\tread\napp\t.*\t^$\t^a\n", ""},
		{"list_permissions -q -p none", 65, "", "Virtual host 'none' does not exist\n"},
		{"list_users", 0, "Listing users ...\nuser\ttags\napp\t[management, policymaker]\nguest\t[administrator]\n", ""},
		{"-s list_users", 0, "app\t[management, policymaker]\nguest\t[administrator]\n", ""},
		{"list_users --formatter json", 0, "[\n{\"user\":\"app\",\"tags\":[\"management\",\"policymaker\"]}\n,{\"user\":\"guest\",\"tags\":[\"administrator\"]}\n]\n", ""},
		{"-q list_users --formatter=csv", 0, "\"user\",\"tags\"\n\"app\",\"[management, policymaker]\"\n\"guest\",\"[administrator]\"\n", ""},
		{"trace_on -p shop", 0, "Starting tracing for vhost \"shop\" ...\nTrace enabled for vhost shop\n", ""},
		{"list_vhosts name tracing", 0, "Listing vhosts ...\nname\ttracing\n/\tfalse\nshop\ttrue\n", ""},
		{"trace_off -p shop", 0, "Stopping tracing for vhost \"shop\" ...\nTrace disabled for vhost shop\n", ""},
		{"list_vhosts name tracing", 0, "Listing vhosts ...\nname\ttracing\n/\tfalse\nshop\tfalse\n", ""},
		{`set_policy -p shop --priority 3 --apply-to queues ttl ^a {"message-ttl":1000}`, 0, `Setting policy "ttl" for pattern "^a" to "{"message-ttl":1000}" with priority "3" for vhost "shop" ...` + "\n", ""},
		{`set_policy -q -p shop bad ^b {"nothing":10}`, 69, "", "Error:\n…"},
		{`set_policy -q -p shop bad ^b x`, 69, "", "Error:\nJSON decoding error. …"},
		{"list_policies -q -p shop", 0, "vhost\tname\tpattern\tapply-to\tdefinition\tpriority\nshop\tttl\t^a\tqueues\t{\"message-ttl\":1000}\t3\n", ""},
		{"clear_policy -q -p shop ttl", 0, "", ""},
		{"clear_policy -q -p shop ttl", 69, "", "Error:\nParameter does not exist\n"},
		{"list_queues", 0, "Timeout: 60.0 seconds ...\nListing queues for vhost / ...\nname\tmessages\nq\t2\n", ""},
		{"-q list_queues name messages_ready type arguments", 0, "name\tmessages_ready\ttype\targuments\nq\t2\tclassic\t[]\n", ""},
		{"list_queues nosuch", 64, "", "Error (argument validation): Info key(s) nosuch are not supported\n…"},
		{"-q list_queues -p none", 0, "", ""},
		{"-s list_queues --local", 0, "q\t2\n", ""},
		{"list_connections", 0, "Listing connections ...\n", ""},
		{"list_connections container_id", 0, "Listing connections ...\n", ""},
		{"export_definitions -q " + exported, 0, "", ""},
		{"delete_user app", 0, "Deleting user \"app\" ...\n", ""},
		{"delete_user app -q", 67, "", "Error:\nUser \"app\" does not exist\n"},
		{"import_definitions -q " + exported, 0, "", ""},
		{"delete_user app -q", 0, "", ""},
		{"import_definitions none.json", 65, "", "Error:\nFile none.json does not exist\n"},
		{"delete_vhost shop -q", 0, "", ""},
		{"delete_vhost shop -q", 65, "", "Virtual host 'shop' does not exist\n"},
		{"-n rabbit@b1 -q ping", 0, "Ping succeeded\n", ""},
		{"-n rabbit -q ping", 0, "Ping succeeded\n", ""},
		{"-n other -q ping", 69, "", "Error:\nunable to perform an operation on node 'other': …"},
		{"nosuch", 64, "", "\nCommand 'nosuch' not found. \n…"},
		{"list_users --nosuch", 64, "", "Error (argument validation): Invalid options for this command:\n\n--nosuch\n…"},
	} {
		if c.line == "list_queues" {
			clitest.Run(t, "a\nb\n", "publish", "--declare", "q", "--url", s.AMQP).Want(t, exit.OK)
		}
		r := clitest.Run(t, "", append([]string{"rabbitmqctl"}, strings.Fields(c.line)...)...)
		if r.Code != c.code || !begins(r.Stdout, c.stdout) || !begins(r.Stderr, c.stderr) {
			t.Errorf("%s: wrong output or exit code; got code %d, want %d\nstdout: %s\nstderr: %s", c.line, r.Code, c.code, r.Stdout, r.Stderr)
		}
	}
	s.End(t)
	clitest.Run(t, "", "rabbitmqctl", "-q", "ping").Want(t, exitUnavailable)
}

func TestFailedChecksExitWithCode69(t *testing.T) {
	t.Setenv("MIRRORMQ_API", clitest.FakeAPI(t, map[string]string{"/api/nodes": `[{"name":"b1","mem_alarm":true}]`}))
	for check, text := range map[string]string{"check_running": "not running", "check_alarms": "Memory alarm", "check_local_alarms": "Memory alarm"} {
		clitest.Run(t, "", "rabbitmq-diagnostics", check).Want(t, 69, text)
	}
}

func TestRabbitmqctlAsksTheNextURL(t *testing.T) {
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer broken.Close()
	named := func(name string) string {
		return clitest.FakeAPI(t, map[string]string{"/api/overview": `{"node":"` + name + `"}`, "/api/vhosts": `[{"name":"at ` + name + `"}]`})
	}
	t.Setenv("MIRRORMQ_API", broken.URL+", "+named("b2")+","+named("b3"))
	clitest.Run(t, "", "rabbitmqctl", "-s", "list_vhosts").Want(t, exit.OK).WantOut(t, "at b2\n")
	clitest.Run(t, "", "rabbitmqctl", "-s", "-n", "b3", "-t", "infinity", "list_vhosts").Want(t, exit.OK).WantOut(t, "at b3\n")
	t.Setenv("MIRRORMQ_API", broken.URL+","+broken.URL)
	clitest.Run(t, "", "rabbitmqctl", "list_vhosts").Want(t, exitUnavailable, "cannot reach")
}

func TestNamesAreEscapedOnTerminalsOnly(t *testing.T) {
	name, _ := json.Marshal("\x1b[2J\u009b\u202e")
	list := `[{"name":` + string(name) + `}]`
	t.Setenv("MIRRORMQ_API", clitest.FakeAPI(t, map[string]string{
		"/api/vhosts": list, "/api/definitions": `{"vhosts":` + list + `}`, "/api/nodes": `[{"name":"b1"}]`, "/api/overview": `{"cluster_name":` + string(name) + `}`,
	}))
	for _, line := range []string{
		"rabbitmqctl list_vhosts --formatter raw_csv", "rabbitmqctl list_vhosts --formatter json", "rabbitmqctl export_definitions -",
		"rabbitmqctl cluster_status", "rabbitmqctl cluster_status --formatter json", "vhost list --json", "definitions export",
	} {
		terminal := &ui.Frame{}
		clitest.Execute(t.Context(), strings.Fields("mirrormq "+line), nil, terminal, terminal)
		if want := `\u001b[2J\u009b\u202e`; !strings.Contains(terminal.String(), want) {
			t.Errorf("%s printed %q on a terminal, want it to contain %s", line, terminal.String(), want)
		}
		testsupport.ExpectText(t, line, clitest.Run(t, "", strings.Fields(line)...).Stdout, "\u009b\u202e")
	}
}

func begins(text, want string) bool {
	start, partly := strings.CutSuffix(want, "…")
	return text == want || (partly && strings.HasPrefix(text, start))
}

// Managing the broker without a password requires read access to its data directory.
func TestOnlyTheOwnerCanReadTheToken(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	s := clitest.ServeAt(t, data)
	defer s.End(t)
	const name = "local-access.json"
	if info, err := os.Stat(filepath.Join(data, name)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat of %s: %v, %v; want mode 0600", name, info, err)
	}
	text, err := os.ReadFile(filepath.Join(data, name))
	testsupport.Must(t, err)
	other := t.TempDir()
	wrong := strings.Replace(string(text), `"token":"`, `"token":"x`, 1)
	testsupport.Must(t, os.WriteFile(filepath.Join(other, name), []byte(wrong), 0o600))
	t.Setenv("MIRRORMQ_API", "")
	t.Setenv("MIRRORMQ_DATA", other)
	clitest.Run(t, "", "rabbitmqctl", "-q", "list_users").Want(t, exitFailed, "refused the login")
}
