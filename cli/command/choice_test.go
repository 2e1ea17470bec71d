package command

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/places"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

// withoutBroker lists the commands that use no running broker unless their command line names one, or their data
// directories lack a record. Every other command must follow the rule of package brokerurl.
var withoutBroker = []string{"serve", "cluster", "salvage", "translate", "log", "version", "completion", "bench"}

// brokerCommands returns a valid command line for each command that uses a broker.
func brokerCommands(t *testing.T) map[string][]string {
	special := map[string]string{
		"publish": "1 body", "policy set": "1 1 --ttl 1m", "queue set": "1 --ttl 1m", "shovel add": "1 --from-queue a --to-queue b", "delayed cancel": "1 --all",
		"delayed release": "1 --all", "mqtt-session delete": "1", "standby limit": "0", "login test": "1 --certificate",
		"backup": "-", "restore": "-", "definitions import": "-",
		"cluster open": "--backbone 127.0.0.1:1 --cluster-secret-file " + writeSecret(t),
	}
	lines := map[string][]string{}
	for path, c := range everyCommand() {
		first, _, _ := strings.Cut(path, " ")
		if len(c.Subcommands) > 0 || (slices.Contains(withoutBroker, first) && path != "cluster open") {
			continue
		}
		lines[path] = strings.Fields(path + " " + special[path])
		if special[path] == "" {
			required, _, _ := strings.Cut(c.ArgsUsage, "[")
			lines[path] = append(lines[path], slices.Repeat([]string{"1"}, len(strings.Fields(required)))...)
		}
	}
	return lines
}

func writeSecret(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "secret")
	testsupport.Must(t, os.WriteFile(path, []byte(strings.Repeat("secret", 8)), 0o600))
	return path
}

func TestEveryCommandRefusesAddressesOfTwoClusters(t *testing.T) {
	url, _ := clitest.StartBroker(t)
	_, otherAPI := clitest.StartBroker(t)
	t.Setenv(brokerurl.URLVariable, url)
	t.Setenv(brokerurl.APIVariable, otherAPI)
	commands := everyCommand()
	for path, line := range brokerCommands(t) {
		t.Run(path, func(t *testing.T) {
			clitest.Run(t, "{}", line...).Want(t, exit.Usage, "MIRRORMQ_URL (", "MIRRORMQ_API (", "lead to different clusters")
			if cmdline.FlagOf(commands[path], "api") != nil {
				clitest.Run(t, "{}", append(line, "--url", url, "--api", otherAPI)...).Want(t, exit.Usage, "--url (", "--api (")
			}
		})
	}
}

// recordingAPI answers each request below /api with 404. It returns its URL, and the paths and bodies that it gets.
func recordingAPI(t *testing.T) (string, *clitest.Watched) {
	requests := clitest.NewWatched()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/cluster" {
			_, _ = io.WriteString(w, `{"name": "b1"}`)
			return
		}
		if r.URL.Path == "/api/overview" { // Some commands ask for the format level first.
			_, _ = io.WriteString(w, `{"format_level": 8}`)
			return
		}
		_, _ = io.WriteString(requests, r.RequestURI+" ")
		_, _ = io.Copy(requests, r.Body)
		http.NotFound(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL, requests
}

func TestEveryCommandActsInTheVhostOfTheURL(t *testing.T) {
	url, _ := clitest.StartBroker(t)
	t.Setenv(brokerurl.URLVariable, url+"staging")
	copiesClusters := []string{"backup", "restore", "definitions export", "definitions import", "migrate"}
	commands := everyCommand()
	for path, line := range brokerCommands(t) {
		t.Run(path, func(t *testing.T) { wantVhost(t, commands[path], line, !slices.Contains(copiesClusters, path)) })
	}
}

// wantVhost checks whether a command uses the vhost staging, which the broker lacks.
func wantVhost(t *testing.T, command *cli.Command, line []string, usesURL bool) {
	if brokerurl.ProtocolOf(command) == brokerurl.AMQP {
		clitest.Run(t, "", line...).Want(t, exit.Refused, `refused vhost "staging"`)
		return
	}
	if cmdline.FlagOf(command, "vhost") == nil {
		return
	}
	api, requests := recordingAPI(t)
	t.Setenv(brokerurl.APIVariable, api)
	r := clitest.Run(t, "{}", line...)
	if sent := requests.String(); strings.Contains(sent, "staging") != usesURL || strings.Contains(sent, "%2F") {
		t.Errorf("got the requests %s and %q; want the URL's vhost in them: %t", sent, r.Stderr, usesURL)
	}
}

func TestAPolicyLeavesTheMessagesOfOtherVhostsAlone(t *testing.T) {
	url, api := clitest.StartBroker(t)
	isolate.DefaultAddresses(t)                    // This restores the places when the test ends.
	places.Local.AMQP, places.Local.API = url, api // As for a user whose broker has the default ports.
	run := func(line string) clitest.Result {
		t.Helper()
		return clitest.Run(t, "", strings.Fields(line)...)
	}
	run("vhost add staging").Want(t, exit.OK)
	run("publish --declare orders x --count 1000").Want(t, exit.OK)
	t.Setenv(brokerurl.URLVariable, url+"staging")
	run("publish --declare orders x --count 20").Want(t, exit.OK)
	run("policy set cap orders --max-length 10").Want(t, exit.OK)
	testsupport.ExpectText(t, "the policies", run("policy list").Want(t, exit.OK).Stdout, "staging")
	run("purge orders").Want(t, exit.OK)
	run("purge orders --vhost /").Want(t, exit.OK, "1,000 messages dropped")

	run("queue show none --api "+api).Want(t, exit.NotFound, `in vhost "staging"`)
	run("policy list --url "+url+"%2f").Want(t, exit.OK, "no policies")
	run("stream readers none").Want(t, exit.NotFound, `in vhost "staging"`)
	run("backup - --queue none").Want(t, exit.NotFound, "staging")
	run("purge orders --url "+url+"staging,"+url).Want(t, exit.Usage, `--url names two vhosts, "staging" and "/"`)
	run("queues --api "+url+"staging").Want(t, exit.Usage, `--api names no vhost`)
}

func TestAFlagReplacesBothVariablesAndOneAddressServesAllCommands(t *testing.T) {
	url, api := clitest.StartBroker(t)
	otherURL, otherAPI := clitest.StartBroker(t)
	t.Setenv(brokerurl.APIVariable, otherAPI)
	clitest.Run(t, "", "queue", "declare", "other").Want(t, exit.OK)
	clitest.Run(t, "", "get", "other", "--url", otherURL).Want(t, exit.Empty)
	clitest.Run(t, "", "queues", "--url", url).Want(t, exit.OK, "no queues")
	t.Setenv(brokerurl.URLVariable, otherURL)
	clitest.Run(t, "", "queues", "--api", api).Want(t, exit.OK, "no queues")
	clitest.Run(t, "", "get", "other", "--url", api).Want(t, exit.NotFound)
}
