package rabbitmqctl

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestADrainEndsWithReviveOrWithTheProcess(t *testing.T) {
	s := serveLocally(t)
	c, _ := clitest.Connect(t, s.AMQP)
	closed := c.NotifyClose(make(chan *amqp091.Error, 1))
	for _, command := range []string{"await_online_quorum_plus_one", "await_online_synchronized_mirror", "drain"} {
		run(t, "rabbitmq-upgrade "+command+" -t 604800").Want(t, exit.OK)
	}
	if e := receive(t, closed); e == nil || e.Code != amqp091.ConnectionForced {
		t.Errorf("drain closed the connection with %v, want code 320", e)
	}
	run(t, "rabbitmq-diagnostics check_running").Want(t, exitUnavailable)
	run(t, "rabbitmq-upgrade revive").Want(t, exit.OK)
	run(t, "rabbitmq-upgrade post_upgrade").Want(t, exit.OK)
	clitest.Connect(t, s.AMQP)

	run(t, "rabbitmq-upgrade drain").Want(t, exit.OK)
	s.End(t)
	s = clitest.ServeAt(t, os.Getenv("MIRRORMQ_DATA"), "--name", "b1")
	defer s.End(t)
	clitest.Connect(t, s.AMQP)
}

func TestTheWaitForAQuorumLastsAsLongAsTheObstacle(t *testing.T) {
	const lags = `{"obstacle":"b3 lags"}`
	for _, c := range []struct {
		then, options string
		code          int
		text          string
	}{
		{`{}`, "", exit.OK, "Waiting: b3 lags"},
		{`{"obstacle":"two copies","final":true}`, "", exitUnavailable, "gave up waiting: two copies"},
		{lags, "-t 1", exitTimeout, "timed out"},
	} {
		var asked atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost && !asked.Swap(true) {
				fmt.Fprint(w, lags)
			} else {
				fmt.Fprint(w, c.then)
			}
		}))
		t.Cleanup(server.Close)
		t.Setenv("MIRRORMQ_API", server.URL)
		r := run(t, "rabbitmq-upgrade await_online_quorum_plus_one "+c.options).Want(t, c.code)
		testsupport.ExpectText(t, "the output", r.Stdout+r.Stderr, c.text)
	}
}
