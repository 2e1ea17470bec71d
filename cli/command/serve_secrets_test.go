package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestServeRepeatsNoPasswordOfAURI(t *testing.T) {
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
		{"--load-definitions", definitions("federation-upstream", "up", `{"uri":["amqp://u:hunter2@h","u:hunter2 @h"]}`), "number 2 is not"},
		{"--load-definitions", definitions("vhost-limits", "limits", `"x://u:hunter2@h"`), "x://***@h"},
		{"--log-format", "amqp://u:hunter2@h", "amqp://***@h"},
	} {
		r := command(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-", "--prometheus", "-", c.flag, c.value)
		if said := r.stdout + r.stderr; strings.Contains(said, "hunter2") || !strings.Contains(said, c.want) {
			t.Errorf("%s: got %s, want %q and no password", c.flag, said, c.want)
		}
	}
}
