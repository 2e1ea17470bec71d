package apicommands

import (
	"fmt"
	"net/http"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
)

func TestRetryRefusesFlagsThatItWouldIgnore(t *testing.T) {
	t.Parallel()
	unused := clitest.FakeAPI(t, nil)
	for want, flags := range map[string][]string{
		"--list can't be combined with --stop": {"--list", "--stop"},
		"--name needs --stop":                  {"--name", "x"},
		"--to is empty":                        {"--to", ""},
		"--match is empty":                     {"--match", ""},
	} {
		clitest.Run(t, "", append([]string{"retry", "dead", "--api", unused}, flags...)...).Want(t, exit.Usage, want)
	}
}

func TestOnlyCtrlCAndStopEndAMove(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no such signals")
	}
	t.Parallel()
	amqpURL, apiURL := clitest.StartBroker(t)
	s := clitest.Shell{URL: amqpURL}
	s.Run(t, "one\ntwo\n", "publish", "--declare", "dead").Want(t, exit.OK)
	s.Run(t, "", "queue", "declare", "to").Want(t, exit.OK)
	setDiskFreeLimit := func(bytes int64) { // A disk alarm holds up all moves.
		a, err := api.New(apiURL)
		if err == nil {
			defer a.Close()
			err = a.DoRaw(t.Context(), http.MethodPut, "broker/settings", strings.NewReader(fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, bytes)), nil)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	await := func(text string, times int) {
		t.Helper()
		for deadline := time.Now().Add(10 * time.Second); ; _ = base.Sleep(t.Context(), movePoll/5) {
			list := clitest.Run(t, "", "retry", "--list", "--api", apiURL).Stdout
			if strings.Count(list, text) == times {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("want %q %d times in the list:\n%s", text, times, list)
			}
		}
	}
	setDiskFreeLimit(1 << 60)
	retry := []string{"retry", "dead", "--to", "to", "--api", apiURL}
	clitest.Run(t, "", append(retry, "--detach")...).Want(t, exit.OK, "has started")
	clitest.Run(t, "", "retry", "dead", "--stop", "--name", "none", "--api", apiURL).Want(t, exit.NotFound)
	clitest.Run(t, "", "retry", "dead", "--stop", "--api", apiURL).Want(t, exit.OK)
	await("stopped", 1)
	for _, c := range []struct {
		signal os.Signal
		want   string
	}{{os.Interrupt, "the move is stopped"}, {syscall.SIGTERM, "the move goes on"}} {
		p := clitest.Start(t, retry...)
		await("low on disk", 1)
		if code := p.Signal(t, c.signal); code != exit.Interrupted {
			t.Errorf("%v: got exit code %d, want %d", c.signal, code, exit.Interrupted)
		}
		p.Stderr.WaitFor(t, c.want)
		await("stopped", 2)
	}
	setDiskFreeLimit(1)
	await("2 messages were moved; the move was interrupted", 1)
}

// A broker of 0.7.0 names no format level in its overview, and lets a full queue drop what a move brings.
func TestNoLimitedQueueIsFilledByAnOlderBroker(t *testing.T) {
	t.Parallel()
	older := clitest.FakeAPI(t, map[string]string{
		"/api/overview":   `{}`,
		"/api/queues/%2F": `[{"name":"plain"},{"name":"short","effective_policy_definition":{"max-length":10}}]`,
	})
	for _, line := range []string{"retry dead", "retry dead --to short", "delayed release short --all"} {
		clitest.Run(t, "", append(strings.Fields(line), "--api", older)...).Want(t, exit.Refused, `queue "short" has a length limit`)
	}
}
