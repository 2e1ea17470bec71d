package serve

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

func TestTranslatedLoginsKeepTheirValues(t *testing.T) {
	t.Parallel()
	want := map[string]string{
		"auth_backends.1": "ldap", "auth_ldap.servers.1": "h", "auth_ldap.other_bind.user_dn": "cn=a, dc=x", "auth_ldap.other_bind.password": `"0x1: #"`,
		"auth_ldap.queries.tags": "[{management,\n {'not', {constant, false}}}]", "auth_ldap.queries.vhost_access": "{constant, true}",
	}
	text := ""
	for key, value := range want {
		text += key + " = '''" + value + "'''\n"
	}
	translated := clitest.Run(t, text, "translate", "-")
	path := filepath.Join(t.TempDir(), "mirrormq.yaml")
	testsupport.Must(t, os.WriteFile(path, []byte(translated.Stdout), 0o600))
	if got, err := configOf(t, "--config", path); err != nil || !maps.Equal(got.Logins, want) {
		t.Errorf("got %v and %v from\n%s\nwant %v", got.Logins, err, translated.Stdout, want)
	}
}

func TestTheOperatorTestsALoginWithoutAnyUser(t *testing.T) {
	t.Parallel()
	data, service := t.TempDir(), tl.NewService(t, tl.Shop)
	logins := "{auth_backends.1: http, auth_http.user_path: " + service.URL + "/user, auth_http.vhost_path: " + service.URL + "/vhost}"
	s := clitest.ServeAt(t, data, "--logins", logins)
	defer s.End(t)
	for password, want := range map[string]struct {
		code int
		text string
	}{"secret": {exit.OK, "tags             management\nvhost /          accepted"}, "wrong": {exit.Refused, "http             refused in"}} {
		got := clitest.Run(t, password, "login", "test", "shop", "--vhost", "/", "--password-stdin", "--data", data)
		testsupport.ExpectText(t, "the output", got.Stdout, want.text)
		if got.Code != want.code {
			t.Errorf("%s: got the exit code %d, want %d", password, got.Code, want.code)
		}
	}
}
