package links

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// listedAs waits until the broker lists a link in the given state, and returns the link.
func listedAs(t *testing.T, b *broker.Broker, name, state string) (found apitypes.Link) {
	t.Helper()
	wait.For(t, "link "+name+" to be "+state, func() bool {
		for _, found = range bt.Get[[]apitypes.Link](t, b, "links") {
			if found.Name == name {
				return found.State == state
			}
		}
		return false
	})
	return found
}

// definedShovel returns a shovel between two queues of a vhost, as an object of a definitions file.
func definedShovel(vhost, name string) string {
	uri := "amqp:///" + strings.ReplaceAll(vhost, "/", "%2f") + "?heartbeat=5&connection_timeout=5000" // The "&" is escaped in exported definitions.
	return fmt.Sprintf(`{"vhost":%q,"component":"shovel","name":%q,"value":{"src-uri":%[3]q,"src-queue":"a","dest-uri":%[3]q,"dest-queue":"b"}}`, vhost, name, uri)
}

func TestOnlyAdministratorsSeeTheSecretsOfLinks(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AddUser(t, b, ".*", ".*", ".*", "policymaker", "monitoring")
	uri := "amqp://nobody:hunter2@" + b.AMQPAddr().String()
	bt.Request(t, b, "u:u", "PUT", "parameters/shovel/%2f/s", `{"value":{"src-uri":"`+uri+`","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}}`, 201)
	bt.Request(t, b, "u:u", "PUT", "parameters/federation-upstream/%2f/north", `{"value":{"uri":"`+uri+`"}}`, 201)
	if l := listedAs(t, b, "s", apitypes.LinkTerminated); l.Owner != "u" || l.Reason == "" {
		t.Errorf("the link is %+v, want the owner u and a reason", l)
	}
	for _, path := range []string{"parameters", "parameters/shovel/%2f/s", "links", "shovels", "federation-links", "health/checks/links", "definitions"} {
		if _, got := bt.Try(t, b, "u:u", "GET", path, ""); strings.Contains(got, "hunter2") {
			t.Errorf("%s shows %s, want no password", path, got)
		}
	}
	shown := bt.Request(t, b, "u:u", "GET", "parameters/shovel/%2f/s", "", 200)
	if got := bt.Request(t, b, "u:u", "PUT", "parameters/shovel/%2f/s", shown, 400); !strings.Contains(got, "Validation failed") {
		t.Errorf("putting the shown value back answers %s, want a failed validation", got)
	}
	report := bt.Request(t, b, bt.Guest, "POST", "definitions?report=true", `{"parameters":[`+shown+`]}`, 200)
	if len(bt.Decode[apitypes.Imported](t, report).Passed) != 1 {
		t.Errorf("importing the shown value answers %s, want it passed over", report)
	}
	if got := bt.Request(t, b, bt.Guest, "GET", "parameters/shovel/%2f/s", "", 200); !strings.Contains(got, uri) {
		t.Errorf("an administrator sees %s, want the real URI", got)
	}
}

func TestAnImportOwnsItsLinksAndRestartsNone(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AddUser(t, b, ".*", ".*", ".*", "administrator")
	const invalid = `{"vhost":"/","component":"shovel","name":"old","value":{"src-queue":"a"}}`
	bt.Request(t, b, bt.Guest, "PUT", "parameters/shovel/%2f/old", invalid, 400)
	bt.Request(t, b, "u:u", "POST", "definitions", `{"parameters":[`+invalid+","+definedShovel("/", "s")+`]}`, 204)
	listedAs(t, b, "old", apitypes.LinkStopped)
	first := listedAs(t, b, "s", apitypes.LinkRunning)

	exported := bt.Request(t, b, bt.Guest, "GET", "definitions/%2f", "", 200)
	if got := bt.Decode[apitypes.Imported](t, bt.Request(t, b, bt.Guest, "POST", "definitions/%2f?report=true", exported, 200)); got.Made != 0 {
		t.Errorf("importing the export made %d changes, want none", got.Made)
	}
	if l := listedAs(t, b, "s", apitypes.LinkRunning); l.Owner != "u" || !l.Since.Equal(first.Since) {
		t.Errorf("the link is %+v, want it to run as u since %v", l, first.Since)
	}

	bt.Request(t, b, bt.Guest, "DELETE", "users/u", "", 204)
	listedAs(t, b, "s", apitypes.LinkStopped)
	if _, got := bt.Fetch(t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", ""); !strings.Contains(got, "mirrormq_links_down 2\n") {
		t.Error("the metrics don't count the stopped links, want 2 links down")
	}
	if got := bt.Request(t, b, bt.Guest, "POST", "definitions/%2f?report=true", exported, 200); !strings.Contains(got, "has no owner") {
		t.Errorf("the import answers %s, want a warning about the stopped link", got)
	}
	if l := listedAs(t, b, "s", apitypes.LinkStopped); l.Owner != "" {
		t.Errorf("the link's owner is %q, want none: an import must not start a link that it leaves unchanged", l.Owner)
	}
}

// loadingShovel makes a broker load a shovel in a vhost where no user has permissions.
func loadingShovel(t *testing.T) func(*broker.Config) {
	path := filepath.Join(t.TempDir(), "definitions.json")
	bt.Must(t, os.WriteFile(path, []byte(`{"vhosts":[{"name":"shop"}],"parameters":[`+definedShovel("shop", "s")+`]}`), 0o600))
	return func(c *broker.Config) { c.LoadDefinitions = path }
}

func TestLinksThatAreLoadedAtTheStartBelongToTheOperator(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, loadingShovel(t))
	if l := listedAs(t, b, "s", apitypes.LinkRunning); l.Owner != users.Operator {
		t.Errorf("the link's owner is %q, want the operator", l.Owner)
	}
	bt.Request(t, b, bt.Guest, "PUT", "users/"+users.Operator, `{"password":"p","tags":""}`, 400)
	bt.Request(t, b, users.Operator+":", "GET", "whoami", "", 401)
}

func TestEveryBrokerListsALoadedLink(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3, loadingShovel(t))
	for _, b := range c.Brokers {
		listedAs(t, b, "s", apitypes.LinkRunning)
	}
}
