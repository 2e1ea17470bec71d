package apicommands_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestMQTTSessionsAreListedAndDeleted(t *testing.T) {
	t.Parallel()
	const local = "127.0.0.1:0"
	b, err := broker.Start(t.Context(), broker.Config{
		Name: "b1", Data: t.TempDir(), AMQP: local, HTTP: local, MQTT: local, Fsync: "never",
		Protocols: map[string]string{"mqtt.max_retained_bytes": "1000"},
	})
	testsupport.Must(t, err)
	t.Cleanup(func() { testsupport.Must(t, b.Stop(context.Background())) })
	shell := clitest.Shell{URL: "http://guest:guest@" + b.HTTPAddr().String()}
	run := func(line string) clitest.Result {
		return shell.Run(t, "", strings.Fields("mqtt-session "+line)...)
	}
	connect := func(client string) *mqtttest.Client {
		return mqtttest.Dial(t, b.Addr("mqtt").String(), 5).Connect("session-expiry=3600 client=" + client)
	}
	connect("active").Subscribe("t:1")
	for i := range 300 { // That takes two requests.
		connect(fmt.Sprint("hall/", i)).Disconnect()
	}
	wait.For(t, "300 unused sessions", func() bool { return strings.Count(run("list --away 0s").Stdout, "hall/") == 300 })

	expectWords(t, run("top"), "address 127.0.0.1 301 300 stem hall/ 300 300")
	expectWords(t, run("show active"), "Filter t at QoS 1")
	expectWords(t, run("delete --of-user guest --search /29 --dry-run"), "11 MQTT sessions with 0 waiting messages hall/29 hall/290")
	run("delete --search=").Want(t, exit.Usage, "empty")
	run("delete").Want(t, exit.Usage, "--away")
	run("delete active --away 1h").Want(t, exit.Usage, "either")
	run("delete --away 500ms").Want(t, exit.Usage, "whole seconds")
	run("delete missing").Want(t, exit.NotFound, "no MQTT session")
	run("delete --away 1h --vhost missing").Want(t, exit.NotFound, "no vhost")
	run("delete active").Want(t, exit.Refused, "in use")
	run("delete hall/7").Want(t, exit.OK)
	for _, step := range [][2]string{{"50m", `"deleted": 0`}, {"0s", `"deleted": 299`}} {
		if out := run("delete --json --away "+step[0]).Want(t, exit.OK).Stdout; !strings.Contains(out, step[1]) {
			t.Errorf("--away %s printed %s, want %s", step[0], out, step[1])
		}
	}
	const want = "VHOST CLIENT USER BROKER AWAY EXPIRY FILTERS MESSAGES WILL / active guest b1 - 1h0m0s 1 0 -"
	if got := strings.Join(strings.Fields(run("list").Want(t, exit.OK).Stdout), " "); got != want {
		t.Errorf("the list is %q, want %q", got, want)
	}
	t.Run("retained", func(t *testing.T) { testRetainedCommands(t, shell, connect("publisher")) })
}

func testRetainedCommands(t *testing.T, shell clitest.Shell, device *mqtttest.Client) {
	run := func(line string) clitest.Result { return shell.Run(t, "", strings.Fields(line)...) }
	device.Publish("qos=1 retain=1 topic=home/a\x1b payload=\x1b[2J content-type=\x1b")
	device.Publish("qos=1 retain=1 topic=home/b payload=" + strings.Repeat("x", 640))
	expectWords(t, run("status"), "2 sessions, 2 retained messages MQTT's retained messages use 9")
	expectWords(t, run("retained tree"), "home/ 2 -")
	expectWords(t, run("retained tree home"), "home/b 0 xxx")
	expectWords(t, run("retained list home/+ --search 2j"), "[2J")
	expectWords(t, run("retained show home/a\x1b"), "content type")
	expectWords(t, run("retained delete # --dry-run"), "2 retained messages")
	expectWords(t, run("retained delete home/b --json"), `"deleted": 1`)
	run("retained delete home/b").Want(t, exit.NotFound, "no retained message")
	if out := run("status").Stdout; strings.Contains(out, "of their limit") {
		t.Errorf("got %s, want no warning after the deletion", out)
	}
}

// expectWords checks that a command has succeeded, and has printed the words without a terminal's escape character.
func expectWords(t *testing.T, r clitest.Result, want string) {
	t.Helper()
	got := strings.Join(strings.Fields(r.Want(t, exit.OK).Stdout), " ")
	if !strings.Contains(got, want) || strings.Contains(got, "\x1b") {
		t.Errorf("got %q, want %q and no ESC", got, want)
	}
}
