package serve

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestARabbitmqConfIsTranslated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const conf = "# old\r\nlisteners.tcp.default = 5672\r\nvm_memory_high_watermark.relative = 0.5\r\nheartbeat = 30\r\ndefault_user = app\r\ndefault_pass = '#1: x'\r\ncollect_statistics_interval = 5000\r\n"
	yaml := clitest.Run(t, conf, "translate", "-").Want(t, exit.OK).Stdout
	if !strings.Contains(yaml, "#   line 7, collect_statistics_interval: ") {
		t.Errorf("the translation lacks a comment about line 7: %s", yaml)
	}
	path := filepath.Join(dir, "mirrormq.yaml")
	if err := os.WriteFile(path, []byte(yaml), 0o600); err != nil {
		t.Fatal(err)
	}
	config, err := configOf(t, "--config", path)
	if err != nil || config.AMQP != ":5672" || config.Heartbeat.Seconds() != 30 || config.AdminPassword != "#1: x" {
		t.Errorf("loading the translation: %v, %+v; want the address, heartbeat and password of the rabbitmq.conf", err, config)
	}
	clitest.Run(t, "[{rabbit, []}].", "translate", "-").Want(t, exit.Usage, "Erlang terms")
}

func TestAWeakerTranslationMustBeConfirmed(t *testing.T) {
	t.Parallel()
	const conf, warning = "loopback_users.admin = true\n", "line 1, loopback_users.admin: LESS SECURE"
	clitest.Run(t, conf, "translate", "-").Want(t, exit.Usage, warning, "--allow-weaker").WantOut(t, "")
	if yaml := clitest.Run(t, conf, "translate", "-", "--allow-weaker").Want(t, exit.OK, warning).Stdout; !strings.Contains(yaml, warning) {
		t.Errorf("got %s, want a comment with %q", yaml, warning)
	}
}
