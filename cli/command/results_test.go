package command

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// With --json, each command prints an object with fixed field names, which scripts rely on.
func TestResultsForScripts(t *testing.T) {
	url, api := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_URL", url)
	t.Setenv("MIRRORMQ_API", api)
	for _, c := range []struct{ line, want string }{
		{"queue declare q", `{"name":"q","vhost":"/","messages_ready":0,"consumers":0}`},
		{"exchange declare e --type topic", `{"name":"e","vhost":"/","type":"topic"}`},
		{"bind e q -k a.*", `{"source":"e","vhost":"/","destination":"q","destination_type":"queue","routing_key":"a.*","arguments":{}}`},
		{"unbind e q -k b --arg n:=1", `{"source":"e","vhost":"/","destination":"q","destination_type":"queue","routing_key":"b","arguments":{"n":1}}`},
		{"publish -e e -k a.b -n 3 x", `{"publish":3,"confirm":3,"return_unroutable":0,"nack":0,"seconds":S}`},
		{"get q --no-ack", `{"exchange":"e","routing_key":"a.b",`},
		{"consume q -n 1", `{"exchange":"e","routing_key":"a.b",`},
		{"purge q", `{"name":"q","vhost":"/","message_count":1}`},
		{"leader q", `{"name":"q","vhost":"/","node":"b1"}`},
		{"queue delete q", `{"name":"q","vhost":"/","message_count":0}`},
		{"queue delete q --if-exists", `{"name":"q","vhost":"/","message_count":0}`},
		{"exchange delete e", `{"name":"e","vhost":"/"}`},
		{"vhost add v", `{"name":"v"}`},
		{"user add u --password-stdin --tags monitoring", `{"name":"u","tags":["monitoring"]}`},
		{"user password u --password-stdin", `{"name":"u","tags":["monitoring"]}`},
		{"user tags u", `{"name":"u","tags":[]}`},
		{"user permit u --vhost v --read ^q$", `{"user":"u","vhost":"v","configure":".*","write":".*","read":"^q$"}`},
		{"user forbid u --vhost v", `{"user":"u","vhost":"v","configure":"","write":"","read":""}`},
		{"user delete u", `{"name":"u"}`},
		{"vhost delete v", `{"name":"v"}`},
	} {
		r := clitest.Run(t, "a long password\n", append(strings.Fields(c.line), "--json")...).Want(t, exit.OK)
		var line bytes.Buffer
		if err := json.Compact(&line, []byte(r.Stdout)); err != nil {
			t.Errorf("%s: invalid JSON: %v in %s", c.line, err, r.Stdout)
		}
		got := regexp.MustCompile(`"seconds":[^}]*`).ReplaceAllString(line.String(), `"seconds":S`)
		if got != c.want && !(strings.HasSuffix(c.want, ",") && strings.HasPrefix(got, c.want)) {
			t.Errorf("%s: got %s, want %s", c.line, got, c.want)
		}
	}
}
