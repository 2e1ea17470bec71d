package isolate

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/places"
)

const roleVariable = "MIRRORMQ_TEST_ROLE"

// machine holds the variables of a developer who runs brokers of both kinds, behind a proxy.
var machine = []string{
	"HOME=/home/ann", "TZ=Asia/Kolkata", "LC_ALL=de_DE.UTF-8", "https_proxy=http://127.0.0.1:1", "EDITOR=vi",
	"RABBITMQ_ERLANG_COOKIE=secret", "MIRRORMQ_URL=amqp://127.0.0.1/", "MIRRORMQ_TEST_LOG=1", "GOFLAGS=-trimpath",
}

// TestMain prints what a test program sees of the machine, if another test program asks for that.
func TestMain(m *testing.M) {
	role := os.Getenv(roleVariable)
	if role == "" {
		os.Exit(m.Run())
	}
	if role == "tools" {
		AdmitTools()
	}
	request, _ := http.NewRequest(http.MethodGet, "https://example.com", nil)
	proxy, _ := http.ProxyFromEnvironment(request)
	fmt.Printf("%s\nproxy %v\nepoch %s\n", strings.Join(os.Environ(), "\n"), proxy, time.Unix(0, 0).Format(time.TimeOnly))
}

func TestATestProgramSeesOnlyTheVariablesThatItNeeds(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		role         string
		more         []string
		want, absent []string
	}{
		{
			role:   "plain",
			want:   []string{"HOME=/nonexistent", "TZ=UTC", "MIRRORMQ_TEST_LOG=1", "GOFLAGS=-trimpath", "proxy <nil>", "epoch 00:00:00"},
			absent: []string{"RABBITMQ_", "MIRRORMQ_URL", "LC_ALL", "EDITOR"},
		},
		{
			role:   "tools",
			want:   []string{"HOME=/home/ann", "TZ=UTC", "EDITOR=vi", "proxy http://127.0.0.1:1", "epoch 00:00:00"},
			absent: []string{"RABBITMQ_", "MIRRORMQ_URL", "LC_ALL"},
		},
		{role: "child", more: []string{doneVariable + "=1"}, want: []string{"MIRRORMQ_URL=amqp://127.0.0.1/", "epoch 00:00:00"}},
	} {
		program := exec.CommandContext(t.Context(), self)
		program.Env = append(append(c.more, roleVariable+"="+c.role), machine...)
		seen, err := program.Output()
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range c.want {
			if !strings.Contains(string(seen), line+"\n") {
				t.Errorf("%s: want the line %q in:\n%s", c.role, line, seen)
			}
		}
		for _, text := range c.absent {
			if strings.Contains(string(seen), text) {
				t.Errorf("%s: want no %q in:\n%s", c.role, text, seen)
			}
		}
	}
}

func TestEveryPlaceIsReplaced(t *testing.T) {
	want := places.Places{
		Data: "/var/lib/mirrormq", RabbitMQHome: "/var/lib/rabbitmq", RabbitMQConfig: "/etc/rabbitmq",
		AMQP: "amqp://guest:guest@127.0.0.1:5672/", API: "http://guest:guest@127.0.0.1:15672",
	}
	if original != want {
		t.Errorf("the commands use %+v, want %+v", original, want)
	}
	t.Run("with the default addresses", func(t *testing.T) {
		DefaultAddresses(t)
		if got := places.Local; got.AMQP != want.AMQP || got.API != want.API || got.Data == want.Data {
			t.Errorf("got %+v, want the default addresses, and no default directory", got)
		}
	})
	if got := fmt.Sprint(places.Local); strings.Contains(got, "/var/") || strings.Contains(got, "/etc/") || strings.Contains(got, "5672") {
		t.Errorf("tests use %s, want no directory and no port of the machine", got)
	}
}
