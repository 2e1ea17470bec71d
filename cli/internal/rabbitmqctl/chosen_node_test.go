package rabbitmqctl

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// configWith returns a directory whose rabbitmq-env.conf has the given text.
func configWith(t *testing.T, text string) string {
	dir := t.TempDir()
	testsupport.Must(t, os.WriteFile(filepath.Join(dir, "rabbitmq-env.conf"), []byte(text), 0o600))
	return dir
}

func TestNoToolActsOnAnotherNodeThanTheChosenOne(t *testing.T) {
	data := t.TempDir()
	url, api := clitest.StartBrokerIn(t, data)
	otherURL, _ := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_DATA", data)
	envFile := func(text string) string { return filepath.Join(configWith(t, text), "rabbitmq-env.conf") }
	type variables map[string]string
	for name, c := range map[string]struct {
		variables
		options string
		code    int
	}{
		"the variable":                   {variables{"RABBITMQ_NODENAME": "other"}, "", exitUnavailable},
		"the variable with the API":      {variables{"RABBITMQ_NODENAME": "other", "MIRRORMQ_API": api}, "", exitUnavailable},
		"the short variable":             {variables{"NODENAME": "other"}, "", exitUnavailable},
		"the short one with the API":     {variables{"NODENAME": "other", "MIRRORMQ_API": api}, "", exitUnavailable},
		"a line with two names":          {variables{"RABBITMQ_CONF_ENV_FILE": envFile("NODE_PORT=1; NODENAME=other\n")}, "", exitUnavailable},
		"the URL contradicts the API":    {variables{"MIRRORMQ_API": api, "MIRRORMQ_URL": otherURL}, "", exitUnavailable},
		"the option decides for the API": {variables{"MIRRORMQ_API": api, "MIRRORMQ_URL": otherURL}, "-n b1", exit.OK},
		"both variables agree":           {variables{"MIRRORMQ_API": api, "MIRRORMQ_URL": url}, "", exit.OK},
		"another node of the host":       {nil, "-n other@b1", exitUnavailable},
		"the name on another host":       {nil, "--node=b1@elsewhere", exitUnavailable},
		"an empty option":                {nil, "--node=", exitUsage},
		"a named file":                   {variables{"RABBITMQ_CONF_ENV_FILE": envFile("NODENAME=other\n")}, "", exitUnavailable},
		"the broker's file":              {variables{"MIRRORMQ_RABBITMQ_CONFIG": configWith(t, "RABBITMQ_NODENAME=other\n")}, "", exitUnavailable},
		"a file with a command":          {variables{"RABBITMQ_CONF_ENV_FILE": envFile("NODENAME=$(cat /name)\n")}, "", exitUnavailable},
		"a file that runs another":       {variables{"RABBITMQ_CONF_ENV_FILE": envFile(". /more\n")}, "", exitUnavailable},
		"another cluster's URL":          {variables{"MIRRORMQ_URL": otherURL}, "", exitUnavailable},
		"this cluster's URL":             {variables{"MIRRORMQ_URL": url}, "", exit.OK},
		"the variable names the broker":  {variables{"RABBITMQ_NODENAME": "rabbit@b1", "RABBITMQ_CONF_ENV_FILE": envFile("NODENAME=other\n")}, "", exit.OK},
		"the option wins":                {variables{"RABBITMQ_NODENAME": "other", "MIRRORMQ_URL": otherURL}, "-n b1", exit.OK},
		"the API overrides the file":     {variables{"MIRRORMQ_API": api, "RABBITMQ_CONF_ENV_FILE": envFile("NODENAME=other\n")}, "", exit.OK},
		"a file without a name":          {variables{"RABBITMQ_CONF_ENV_FILE": envFile("#NODENAME=other\n[ -d /x ] && X=1\n")}, "", exit.OK},
	} {
		t.Run(name, func(t *testing.T) {
			queue := clitest.Shell{URL: url}.Queue(t)
			clitest.Run(t, "", "publish", queue, "kept", "--url", url).Want(t, exit.OK)
			for variable, value := range c.variables {
				t.Setenv(variable, value)
			}
			for _, line := range []string{
				"rabbitmqctl purge_queue " + queue, "rabbitmq-diagnostics ping", "rabbitmq-plugins list", "rabbitmq-queues rebalance all",
				"rabbitmq-streams list_stream_connections", "rabbitmq-upgrade post_upgrade", "rabbitmqctl await_startup",
			} {
				clitest.Run(t, "", strings.Fields(line+" "+c.options)...).Want(t, c.code)
			}
			want := exit.OK
			if c.code == exit.OK {
				want = exit.Empty
			}
			clitest.Run(t, "", "get", queue, "--url", url).Want(t, want)
		})
	}
}

func TestTheFormsOfANodesName(t *testing.T) {
	for _, c := range []struct {
		broker           string
		allowed, refused string // HERE is this machine
	}{
		{"b1", "b1 b1@HERE rabbit rabbit@b1 rabbit@localhost rabbit@HERE", "b2 hare@b1 b1@b2 rabbit@b2 rabbit@b1.elsewhere"},
		{"sales@HERE", "sales sales@HERE sales@localhost", "rabbit rabbit@HERE sales@b2 HERE"},
		{"rabbit@mq-0.nodes.shop", "rabbit@mq-0.nodes.shop rabbit@mq-0 rabbit", "rabbit@mq-1.nodes.shop rabbit@mq-0.nodes.test"},
	} {
		t.Setenv("MIRRORMQ_API", clitest.FakeAPI(t, map[string]string{
			"/api/overview": `{"node":"` + strings.ReplaceAll(c.broker, "HERE", hostName()) + `"}`, "/api/vhosts": `[]`,
		}))
		for want, nodes := range map[int]string{exit.OK: c.allowed, exitUnavailable: c.refused} {
			for node := range strings.FieldsSeq(strings.ReplaceAll(nodes, "HERE", hostName())) {
				if got := clitest.Run(t, "", "rabbitmqctl", "list_vhosts", "-n", node).Code; got != want {
					t.Errorf("-n %s at the broker %s: got exit code %d, want %d", node, c.broker, got, want)
				}
			}
		}
	}
}

// A container's health check has the broker's variables.
func TestTheToolsFindABrokerByTheNameThatItStartedWith(t *testing.T) {
	for name, flags := range map[string][]string{"as configured": nil, "overridden": {"--name", "b1"}} {
		t.Run(name, func(t *testing.T) {
			data := t.TempDir()
			t.Setenv("MIRRORMQ_DATA", data)
			t.Setenv("MIRRORMQ_RABBITMQ_CONFIG", configWith(t, "NODENAME=sales\nUSE_LONGNAME=true\n"))
			s := clitest.ServeAt(t, data, append(flags, "--prometheus", "-")...)
			defer s.End(t)
			clitest.Run(t, "", "rabbitmq-diagnostics", "check_running").Want(t, exit.OK)
			t.Setenv("RABBITMQ_NODENAME", "other")
			clitest.Run(t, "", "rabbitmqctl", "stop", "--idempotent").Want(t, exitUnavailable, "RABBITMQ_NODENAME names it").WantOut(t, "")
		})
	}
}

func TestAWaitOutlastsTheAccessFileOfACrashedBrokerWithAnotherName(t *testing.T) {
	data := t.TempDir()
	closed := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
	testsupport.Must(t, localaccess.New("rabbit@old", closed).Write(files.OS, data))
	t.Setenv("MIRRORMQ_DATA", data)
	t.Setenv("RABBITMQ_NODENAME", "rabbit@new")
	began := time.Now()
	clitest.Run(t, "", "rabbitmqctl", "await_startup", "-t", "1").Want(t, exitUnavailable)
	if took := time.Since(began); took < time.Second {
		t.Errorf("the command gave up after %v, want it to wait for its timeout", took)
	}
}
