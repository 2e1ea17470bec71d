package admintool

import (
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// frontEnd runs rabbitmqadmin with the given standard input and arguments.
type frontEnd func(stdin string, args ...string) clitest.Result

func program(t *testing.T) frontEnd {
	return func(stdin string, args ...string) clitest.Result {
		return clitest.Run(t, stdin, append([]string{"rabbitmqadmin"}, args...)...)
	}
}

// download fetches the script without logging in, as users do. The given options are for Python
// itself: they come before the script's path on the command line.
func download(t *testing.T, host string, options ...string) frontEnd {
	python, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	if err != nil {
		testsupport.Impossible(t, "the script needs python3: "+err.Error())
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + host + "/cli/rabbitmqadmin")
	testsupport.Must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("download: %s, %v; want status 200", response.Status, err)
	}
	if response.ContentLength != int64(len(text)) {
		t.Errorf("Content-Length is %d, want %d", response.ContentLength, len(text))
	}
	path := save(t, string(text))
	return func(stdin string, args ...string) clitest.Result {
		var stdout, stderr strings.Builder
		cmd := exec.Command(string(python), slices.Concat([]string{"-S"}, options, []string{path}, args)...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
		if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
			t.Fatal(err)
		}
		return clitest.Result{Code: cmd.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}
	}
}

func save(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	testsupport.Must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// start starts a broker. It returns the broker's HOST:PORT and the path of a configuration file. The
// file has a byte order mark and CRLF line ends, as if an editor on Windows had saved it.
func start(t *testing.T) (host, config string) {
	_, address := clitest.StartBroker(t)
	u, err := url.Parse(address)
	testsupport.Must(t, err)
	return u.Host, save(t, "\ufeff# ours\r\n[default]\r\nhostname = 127.0.0.1\r\nport: "+u.Port()+"\r\nssl = False\r\n")
}

func TestBothFrontEndsCarryFilesAndKeepPermissions(t *testing.T) {
	for _, name := range []string{"program", "script"} {
		t.Run(name, func(t *testing.T) {
			host, config := start(t)
			admin := program(t)
			if name == "script" {
				admin = download(t, host)
			}
			const payload = "\xff\x00binary"
			file := filepath.Join(t.TempDir(), "out")
			admin("", "-qc", config, "import", save(t, `{"queues":[{"vhost":"/","name":"a b/ü","durable":true}],
				"users":[{"name":"app","password":"secret","tags":"management"}]}`)).Want(t, 0).WantOut(t, "")
			admin(payload, "publish", "routing_key=a b/ü", "-c", config).Want(t, 0).WantOut(t, "Message published\n")
			admin("", "-c", config, "-qftsv", "get", "queue=a b/ü", "payload_file="+file).Want(t, 0).WantOut(t, "a b/ü\t\t0\t8\tFalse\n")
			if got, err := os.ReadFile(file); string(got) != payload {
				t.Errorf("payload_file holds %q, %v; want %q", got, err, payload)
			}
			admin("", "-c", config, "--user=app", "--pass", "secret", "export", file).Want(t, 1, "*** Access refused: /api/definitions\n")
			admin("", "-c", config, "-U", "http://guest:wrong@"+host, "list", "users").Want(t, 1, "*** Access refused: /api/")
			admin("", "-c", save(t, "[default]\npassword secret\n"), "list", "users").Want(t, 1, "file:2: expected [section]")
			admin("", "-c", config, "publish", "routing_key=q", "payload=\xff").Want(t, 1, "not valid UTF-8")
			admin("", "-c", save(t, "[default]\nssl = True # on\n"), "-U", "http://"+host, "list", "users").Want(t, 1, "ssl in the configuration file must be")
			admin("", "-c", save(t, "[default]\nverbose = no\n"), "-U", "http://"+host, "list", "policies").Want(t, 0).WantOut(t, "")
		})
	}
}

func TestRemovedMessagesReachStandardErrorIfTheOutputFails(t *testing.T) {
	_, config := start(t)
	program(t)("", "-c", config, "declare", "queue", "name=q").Want(t, 0)
	program(t)("", "-c", config, "publish", "routing_key=q", "payload=precious").Want(t, 0)
	reader, writer, err := os.Pipe()
	testsupport.Must(t, err)
	defer writer.Close()
	testsupport.Must(t, reader.Close())
	var said strings.Builder
	code := Run(t.Context(), []string{"-c", config, "get", "queue=q", "ackmode=ack_requeue_false"}, nil, writer, &said)
	clitest.Result{Code: code, Stderr: said.String()}.Want(t, 1, "has quit", `"payload":"precious"`)
}

func TestTheScriptEscapesControlCharactersOnlyOnATerminal(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("Python's pty.spawn is reliable only on Linux")
	}
	host, config := start(t)
	const name = "a\x1b[2J\u009b\u202e"
	program(t)("", "-c", config, "declare", "queue", "name="+name).Want(t, 0)
	list := []string{"-c", config, "-qftsv", "list", "queues", "name"}
	download(t, host)("", list...).WantOut(t, name+"\n")
	onTerminal := download(t, host, "-c", "import pty, sys; pty.spawn([sys.executable, '-S'] + sys.argv[1:])")
	onTerminal("", list...).WantOut(t, `a\u001b[2J\u009b\u202e`+"\r\n")
}

// The expected standard output comes from the tool of RabbitMQ 3.10.
func TestCommandsPrintAsRabbitMQsTool(t *testing.T) {
	_, config := start(t)
	rule := "\n" + strings.Repeat("-", 80) + "\n\n"
	for _, c := range []struct{ line, stdout, stderr string }{
		{"list queues", "No items\n", ""},
		{`declare queue name=orders queue_type=quorum arguments={"x-max-length":9}`, "queue declared\n", ""},
		{"declare queue name=é", "queue declared\n", ""},
		{"list queues name durable", "+--------+---------+\n|  name  | durable |\n+--------+---------+\n| orders | True    |\n| é      | True    |\n+--------+---------+\n", ""},
		{"list queues name arguments.x-max-length -f kvp", "name=\"orders\" arguments.x-max-length=\"9\"\nname=\"é\" arguments.x-max-length=\"\"\n", ""},
		{"list queues -f bash -S name -R", "é orders\n", ""},
		{"list users name tags -f pretty_json", "[\n  {\n    \"name\": \"guest\",\n    \"tags\": [\n      \"administrator\"\n    ]\n  }\n]\n", ""},
		{"list permissions user vhost -f long", rule + " user: guest\nvhost: /\n" + rule, ""},
		{`declare policy name=p pattern=x definition={"dead-letter-exchange":"<é>"}`, "policy declared\n", ""},
		{"list policies -f tsv", "vhost\tname\tapply-to\tdefinition\tpattern\tpriority\n/\tp\tall\t{\"dead-letter-exchange\": \"<\\u00e9>\"}\tx\t0\n", ""},
		{"purge queue name=orders", "queue purged\n", ""},
		{"delete queue name=none", "", "*** Not found: /api/queues/%2F/none\n"},
		{"declare queue", "", `ERROR: the argument "name" is missing`},
		{"declare queue name=", "", `the argument "name" is empty`},
		{"declare queue name=q size=1", "", `unknown argument "size"`},
		{"declare queue name=q arguments={", "", `"arguments" is not JSON`},
		{"get queue=orders -f xml", "", `unknown format "xml"`},
		{"list things", "", `can't list "things"`},
		{"list users --ssl-c x", "", "ambiguous option: --ssl-c"},
		{"list users -N other", "", "has no section [other]"},
	} {
		t.Run(c.line, func(t *testing.T) {
			got := program(t)("", append(strings.Fields(c.line), "-c", config)...)
			got.Want(t, min(len(c.stderr), 1), c.stderr).WantOut(t, c.stdout)
		})
	}
}

func TestTLSOptionsChooseTheChecks(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "[]") }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	ca := "--ssl-ca-cert-file=" + save(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	otherName := strings.Replace(server.URL, "127.0.0.1", "localhost", 1)
	list := func(args ...string) clitest.Result {
		return program(t)("", append(args, "-c", save(t, ""), "list", "users")...)
	}
	list("-U", server.URL).Want(t, 1, "certificate")
	list("-U", server.URL, ca).Want(t, 0)
	list("-U", server.URL, "-k").Want(t, 0)
	list("-U", otherName, ca).Want(t, 1, "not localhost")
	list("-U", otherName, ca, "--ssl-disable-hostname-verification").Want(t, 0)
	list("-U", otherName, "--ssl-disable-hostname-verification").Want(t, 1, "certificate")
}
