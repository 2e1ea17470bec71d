package admintool

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestBothFrontEndsActOnlyOnTheChosenBroker(t *testing.T) {
	chosen, chosenConfig := start(t)
	other, otherConfig := start(t)
	_, port, _ := net.SplitHostPort(chosen)
	_, otherPort, _ := net.SplitHostPort(other)
	program(t)("", "-c", chosenConfig, "declare", "queue", "name=chosen").Want(t, 0)
	for _, name := range []string{"program", "script"} {
		for _, c := range []struct{ variable, options, refusal string }{
			{"RABBITMQADMIN_TARGET_PORT=" + port, "-c " + otherConfig, ""},
			{"RABBITMQADMIN_BASE_URI=http://" + chosen, "-c " + otherConfig, ""},
			{"RABBITMQADMIN_BASE_URI=http://" + other, "-P " + port, ""},
			{"", "-P " + port + " -c " + save(t, "[default]\nbase_uri = http://"+other), ""},
			{"RABBITMQADMIN_NODE_ALIAS=shop", "-c " + save(t, "[default]\nport = "+otherPort+"\n[shop]\nport = "+port), ""},
			{"RABBITMQADMIN_TARGET_HOST=", "-c " + otherConfig, "RABBITMQADMIN_TARGET_HOST is empty"},
			{"", "-N shop -P " + otherPort, "no configuration file with a section [shop]"},
			{"", "-P " + otherPort + " -c " + save(t, "[shop]\nhostname = 127.0.0.1"), "has no section [default]"},
			{"", "-P " + otherPort + " -c " + save(t, "[default]\nvirtual_host = \"shop\""), "a key of rabbitmqadmin v2"},
			{"", "--host= -c " + otherConfig, "--host is empty"},
			{"", "--base-uri= -c " + otherConfig, "--base-uri is empty"},
			{"", "--vhost= -c " + otherConfig, "--vhost is empty"},
		} {
			t.Run(name, func(t *testing.T) {
				admin := program(t)
				if name == "script" {
					admin = download(t, chosen)
				}
				if variable, value, isSet := strings.Cut(c.variable, "="); isSet {
					t.Setenv(variable, value)
				}
				t.Log(c.variable, c.options)
				got := admin("", strings.Fields(c.options+" -qftsv list queues name")...)
				if c.refusal != "" {
					got.Want(t, 1, c.refusal)
					return
				}
				got.Want(t, 0).WantOut(t, "chosen\n")
			})
		}
	}
}

func TestTheDefaultAddressIsRefusedIfOurVariablesNameAnotherCluster(t *testing.T) {
	testsupport.Must(t, checkDefault(t.Context()))
	url, api := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_URL", url)
	testsupport.ExpectText(t, "the error", fmt.Sprint(checkDefault(t.Context())), "MIRRORMQ_URL does not lead")
	t.Setenv("MIRRORMQ_API", api)
	testsupport.ExpectText(t, "the error", fmt.Sprint(checkDefault(t.Context())), "MIRRORMQ_API does not lead")
}
