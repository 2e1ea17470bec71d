package serve

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestServeRedactsPasswordsInURIs(t *testing.T) {
	t.Parallel()
	definitions := func(component, name, value string) string {
		path := filepath.Join(t.TempDir(), "definitions.json")
		text := `{"parameters":[{"vhost":"/","component":"` + component + `","name":"` + name + `","value":` + value + `}]}`
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, c := range []struct{ flag, value, want string }{
		{"--load-definitions", definitions("federation-upstream", "up", `{"uri":"amqp+ssl://u:hunter2@h"}`), "number 1 is not"},
		{"--load-definitions", definitions("federation-upstream", "up", `{"uri":["amqp://u:hunter2@127.0.0.1:1","u:hunter2 @h"]}`), "number 2 is not"},
		{"--load-definitions", definitions("vhost-limits", "limits", `"x://u:hunter2@h"`), "x://***@h"},
		{"--log-format", "amqp://u:hunter2@h", "amqp://***@h"},
	} {
		r := clitest.Run(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-", "--prometheus", "-", c.flag, c.value)
		if said := r.Stdout + r.Stderr; strings.Contains(said, "hunter2") || !strings.Contains(said, c.want) {
			t.Errorf("%s: got %s, want %q and no password", c.flag, said, c.want)
		}
	}
}

func TestServeMakesTheFirstAdministrator(t *testing.T) {
	data, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("toor\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := clitest.ServeAt(t, data, "--admin-user", "root", "--admin-password-file", file)
	api := strings.Replace(s.HTTP, "guest:guest", "root:toor", 1)
	clitest.Run(t, "", "user", "delete", "guest", "--api", api).Want(t, exit.NotFound, `there is no user "guest"`)
	clitest.Run(t, "new", "user", "password", "root", "--password-stdin", "--api", api).Want(t, exit.OK)
	s.End(t)
	t.Setenv("MIRRORMQ_ADMIN_USER", "root")
	t.Setenv("MIRRORMQ_ADMIN_PASSWORD", "toor")
	s = clitest.ServeAt(t, data)
	clitest.Run(t, "", "user", "list", "--api", strings.Replace(s.HTTP, "guest:guest", "root:new", 1)).Want(t, exit.OK)
	s.End(t)

	for _, c := range []struct {
		args []string
		code int
		text string
	}{
		{[]string{"--admin-password-file", file}, exit.Usage, "give one of them"},
		{[]string{"--admin-password", "", "--admin-password-file", file + "x"}, exit.NotFound, "--admin-password-file"},
		{[]string{"--admin-password", ""}, exit.Usage, `admin user "root": no password`},
		{[]string{"--admin-user", "guest"}, exit.Usage, "choose another name"},
		{[]string{"--admin-user", ""}, exit.Usage, "no name"},
	} {
		r := clitest.Run(t, "", append([]string{"serve", "--data", data}, c.args...)...)
		t.Log(fmt.Sprint(c.args))
		r.Want(t, c.code, c.text)
	}
}
