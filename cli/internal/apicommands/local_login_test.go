package apicommands

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/places"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// awkwardPassword has the characters that a URL or a list of URLs must escape.
const awkwardPassword = "Ab3/x+Q9#k?z=:@, %41"

// serveAsDefault starts a broker whose administrator is root, and gives the commands its addresses as
// their defaults.
func serveAsDefault(t *testing.T) *clitest.Served {
	data := t.TempDir()
	s := clitest.ServeAt(t, data, "--admin-user", "root", "--admin-password", awkwardPassword)
	before := places.Local
	places.Local.Data, places.Local.AMQP, places.Local.API = data, s.AMQP, s.HTTP
	t.Cleanup(func() { places.Local = before })
	return s
}

func TestTheLocalLoginNeedsNoEscaping(t *testing.T) {
	s := serveAsDefault(t)
	defer s.End(t)
	clitest.Run(t, "", "status").Want(t, exit.Refused, `refused the login of user "guest"`)

	t.Setenv(brokerurl.LoginVariable, "root:"+awkwardPassword)
	added := clitest.Run(t, "", "vhost", "add", "shop").Want(t, exit.OK)
	testsupport.ExpectText(t, "the report", added.Stdout+added.Stderr, "root may do everything")
	clitest.Run(t, "", "queue", "declare", "jobs", "--vhost", "shop").Want(t, exit.OK)
	clitest.Run(t, "one\n", "publish", "jobs", "--vhost", "shop").Want(t, exit.OK)

	clitest.Run(t, "", "status", "--api", s.HTTP).Want(t, exit.Refused, `refused the login of user "guest"`)
	t.Setenv(brokerurl.LoginVariable, "root")
	clitest.Run(t, "", "status").Want(t, exit.Usage, "write USER:PASSWORD")
}

func TestTheTokenStandsInForARefusedLocalLogin(t *testing.T) {
	s := serveAsDefault(t)
	defer s.End(t)
	const note = "uses the data directory's token"
	t.Setenv(brokerurl.LoginVariable, "root:new")

	t.Setenv("MIRRORMQ_DATA", t.TempDir())
	clitest.Run(t, "", "status").Want(t, exit.Refused, `refused the login of user "root"`, brokerurl.LoginVariable)
	t.Setenv("MIRRORMQ_DATA", places.Local.Data)
	clitest.Run(t, "", "status").Want(t, exit.OK, note)
	clitest.Run(t, "", "replace", "b3").Want(t, exit.NotFound, `there is no other broker "b3"`)
	added := clitest.Run(t, "", "vhost", "add", "shop").Want(t, exit.OK)
	testsupport.ExpectText(t, "the report", added.Stdout+added.Stderr, "no user has permissions")

	clitest.Run(t, "new", "user", "password", "root", "--password-stdin").Want(t, exit.OK, note)
	if status := clitest.Run(t, "", "status").Want(t, exit.OK); strings.Contains(status.Stderr, note) {
		t.Errorf("want the user's login once the password matches, got: %s", status.Stderr)
	}
}
