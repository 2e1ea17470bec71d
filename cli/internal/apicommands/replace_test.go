package apicommands

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestReplaceNeedsNoPasswordBesideTheBroker(t *testing.T) {
	data, otherData := t.TempDir(), t.TempDir()
	s := clitest.ServeAt(t, data, "--admin-user", "root", "--admin-password", "secret")
	defer s.End(t)
	clitest.StartBrokerIn(t, otherData)
	replace := func(login string) clitest.Result {
		return clitest.Run(t, "", "replace", "b3", "--api", strings.Replace(s.HTTP, "guest:guest@", login, 1))
	}

	t.Setenv("MIRRORMQ_DATA", data)
	replace("").Want(t, exit.NotFound, `there is no other broker "b3"`)
	replace("root:wrong@").Want(t, exit.Refused, "refused the login")
	t.Setenv("MIRRORMQ_DATA", otherData)
	replace("").Want(t, exit.Refused, "refused the login")
}
