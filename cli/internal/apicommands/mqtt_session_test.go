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
	b, err := broker.Start(t.Context(), broker.Config{Name: "b1", Data: t.TempDir(), AMQP: local, HTTP: local, MQTT: local, Fsync: "never"})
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
	const want = "VHOST CLIENT BROKER AWAY EXPIRY SUBSCRIPTIONS WILL / active b1 - 1h0m0s 1 -"
	if got := strings.Join(strings.Fields(run("list").Want(t, exit.OK).Stdout), " "); got != want {
		t.Errorf("the list is %q, want %q", got, want)
	}
}
