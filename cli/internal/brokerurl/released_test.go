package brokerurl

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// teller serves a cluster's id below a prefix, and returns its URL.
func teller(t *testing.T, prefix, id string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == prefix+"/ports" {
			_, _ = fmt.Fprintf(w, `{"cluster_id": %q}`, id)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL + prefix
}

func TestTheDefaultAddressServesOnlyTheNamedCluster(t *testing.T) {
	amqpOf := func(id string) string {
		return fmt.Sprint("amqp://127.0.0.1:", greeter(t, amqp.Table{entry.ClusterIDProperty: id}))
	}
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer broken.Close()
	for _, c := range []struct {
		what, variable, named, local string
		staysLocal, mayBeLocal       bool
	}{
		{"one cluster", URLVariable, amqpOf("01"), teller(t, "", "01"), true, false},
		{"two clusters", URLVariable, amqpOf("02"), teller(t, "", "01"), false, false},
		{"a local RabbitMQ", URLVariable, amqpOf("02"), teller(t, "", ""), false, false},
		{"two RabbitMQs", URLVariable, amqpOf(""), teller(t, "", ""), false, true},
		{"a local broker that is down", URLVariable, amqpOf("01"), broken.URL, false, true},
		{"an API of the local cluster", APIVariable, teller(t, "/mq", "01"), amqpOf("01"), true, false},
		{"an API of another cluster", APIVariable, teller(t, "", "02"), amqpOf("01"), false, false},
	} {
		t.Setenv(URLVariable, "")
		t.Setenv(APIVariable, "")
		t.Setenv(c.variable, c.named)
		local := parsed(t, c.local)
		l, err := Choose(local.Protocol, "", "")
		if err != nil {
			t.Fatal(err)
		}
		l.Addresses = []Address{local} // The test must not use the default ports.
		got := l.Settle(t.Context())
		if (got == l) != c.staysLocal || got.mayBeLocal != c.mayBeLocal || (got != l && got.Source != c.variable) {
			t.Errorf("%s: got %v from %s, mayBeLocal %t; want %+v", c.what, got.Addresses, got.Source, got.mayBeLocal, c)
		}
	}
}

func TestACommandDoesNotChangeItsVhostBecauseTheLocalBrokerIsDown(t *testing.T) {
	t.Setenv(APIVariable, "")
	_ = os.Unsetenv(APIVariable) // Setenv restores the variable when the test ends.
	t.Setenv(URLVariable, fmt.Sprintf("amqp://127.0.0.1:%d/shop", greeter(t, nil)))
	for line, want := range map[string]string{"set": `names the vhost "shop"`, "set --vhost v": "in v", "list": "in shop"} {
		app := &cli.App{}
		for name, standard := range map[string]string{"set": "/", "list": ""} {
			app.Commands = append(app.Commands, &cli.Command{
				Name: name, Flags: []cli.Flag{URLFlag(), APIFlag(), &cli.StringFlag{Name: "vhost", Value: standard}},
				Action: func(c *cli.Context) error { return fmt.Errorf("in %s", c.String("vhost")) },
			})
		}
		if err := cmdline.Run(t.Context(), app, strings.Fields("mirrormq "+line)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", line, err, want)
		}
	}
}
