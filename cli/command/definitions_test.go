package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDefinitionsGoFromOneBrokerToAnother(t *testing.T) {
	amqpURL, from := startBroker(t)
	shell{amqpURL}.run(t, "", "queue", "declare", "orders").want(t, exitOK)
	command(t, "", "vhost", "add", "shop", "--api", from).want(t, exitOK)
	file := filepath.Join(t.TempDir(), "all.json")
	command(t, "", "definitions", "export", file, "--api", from).want(t, exitOK, "is written")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm()&0o077 != 0 {
		t.Errorf("stat of the export: %v, %v; want a file that only its owner can access", info, err)
	}
	_, to := startBroker(t)
	command(t, "", "definitions", "import", file, "--api", to).want(t, exitOK, "made or changed 3 definitions")
	command(t, "", "definitions", "import", file, "--api", to).want(t, exitOK, "made or changed 0 definitions")
	one := command(t, "", "definitions", "export", "--vhost", "/", "--api", from).want(t, exitOK).stdout
	if strings.Contains(one, "vhost") || !strings.Contains(one, "orders") {
		t.Errorf("the export of one vhost is %s, want orders and no vhost field", one)
	}
	command(t, one, "definitions", "import", "-", "--vhost", "shop", "--api", to).want(t, exitOK, "made or changed 1 definition")
	command(t, `{"queues":[{"name":"orders","arguments":{"x-max-length":1}},{"name":"amq.x"}]}`, "definitions", "import", "-", "--vhost", "shop", "--api", to).
		want(t, exitOK, "passed over: queues[0] 'orders' in 'shop': the existing object is kept", "queues[1] 'amq.x'", "made or changed 0")
	command(t, `{"queues":[{"name":"q","durable":1}]}`, "definitions", "import", "-", "--vhost", "shop", "--api", to).
		want(t, exitUsage, "-: queues[0] 'q' in 'shop': durable: want true or false", "nothing of the file took effect")
	command(t, "", "definitions", "import", file+"x", "--api", to).want(t, exitNotFound)
	command(t, "", "definitions", "export", "--vhost", "none", "--api", to).want(t, exitNotFound, `there is no vhost "none"`)
}

func TestARabbitmqConfIsTranslated(t *testing.T) {
	dir := t.TempDir()
	const conf = "# old\r\nlisteners.tcp.default = 5672\r\nvm_memory_high_watermark.relative = 0.5\r\nheartbeat = 30\r\ndefault_user = app\r\ndefault_pass = '#1: x'\r\ncollect_statistics_interval = 5000\r\n"
	yaml := command(t, conf, "translate", "-").want(t, exitOK).stdout
	if !strings.Contains(yaml, "#   line 7, collect_statistics_interval: ") {
		t.Errorf("the translation lacks a comment about line 7: %s", yaml)
	}
	path := filepath.Join(dir, "mirrormq.yaml")
	if err := os.WriteFile(path, []byte(yaml), 0o600); err != nil {
		t.Fatal(err)
	}
	config, err := configOf(t, "--config", path)
	if err != nil || config.AMQP != "0.0.0.0:5672" || config.Heartbeat.Seconds() != 30 || config.AdminPassword != "#1: x" {
		t.Errorf("loading the translation: %v, %+v; want the address, heartbeat and password of the rabbitmq.conf", err, config)
	}
	command(t, "[{rabbit, []}].", "translate", "-").want(t, exitUsage, "Erlang terms")
}

func TestAWeakerTranslationMustBeConfirmed(t *testing.T) {
	const conf, warning = "loopback_users.admin = true\n", "line 1, loopback_users.admin: LESS SECURE"
	command(t, conf, "translate", "-").want(t, exitUsage, warning, "--allow-weaker").wantOut(t, "")
	if yaml := command(t, conf, "translate", "-", "--allow-weaker").want(t, exitOK, warning).stdout; !strings.Contains(yaml, warning) {
		t.Errorf("got %s, want a comment with %q", yaml, warning)
	}
}
