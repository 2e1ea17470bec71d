package apicommands_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestQueueShowTellsWhatBecameOfTheMessages(t *testing.T) {
	t.Parallel()
	url, api := clitest.StartBroker(t)
	for _, line := range []string{"queue declare q --max-length 2 --dead-letter typo", "publish q m --count 5"} {
		clitest.Shell{URL: url}.Run(t, "", strings.Fields(line)...).Want(t, exit.OK)
	}
	clitest.Run(t, "", "policy", "set", "p", "^q$", "--max-length", "50", "--api", api).Want(t, exit.OK)
	var shown string
	wait.For(t, "three discarded messages", func() bool {
		shown = strings.Join(strings.Fields(clitest.Run(t, "", "queue", "show", "q", "--api", api).Want(t, exit.OK).Stdout), " ")
		return strings.Contains(shown, "delivered to a queue 0 discarded: the dead-letter exchange does not exist 3")
	})
	for _, want := range []string{
		"ready 2 unacked 0", "published 5", `x-dead-letter-exchange = "typo"`, "expired 0 over length limit 3",
		"x-max-length = 2 policy p by policy max-length = 50 (overruled by the argument)",
	} {
		if !strings.Contains(shown, want) {
			t.Errorf("the command printed %q, want %q", shown, want)
		}
	}
	clitest.Run(t, "", "queue", "show", "other", "--api", api).Want(t, exit.NotFound, `there is no queue "other" in vhost "/"`)
}

func TestQueueShowInventsNoCountsForAnOlderBroker(t *testing.T) {
	t.Parallel()
	older := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"name":"q","vhost":"/","attention_details":[{"reason":"no_consumers","advice":"Start one. Or purge."}]}`)
	}))
	defer older.Close()
	shown := clitest.Run(t, "", "queue", "show", "q", "--api", older.URL).Want(t, exit.OK).Stdout
	if want := "too old to count removed messages by their reasons.\n\nNeeds attention: no consumers\n  Start one.\n  Or purge.\n"; !strings.HasSuffix(shown, want) {
		t.Errorf("the command printed %q, want the end %q", shown, want)
	}
}

func TestQueueShowSaysThatACountOfDamageIsALowerBound(t *testing.T) {
	t.Parallel()
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"name":"q","vhost":"/","messages_removed":{"damaged":3},"damaged_at_least":true}`)
	}))
	defer broker.Close()
	shown := strings.Join(strings.Fields(clitest.Run(t, "", "queue", "show", "q", "--api", broker.URL).Want(t, exit.OK).Stdout), " ")
	if want := "refused 0 damaged at least 3"; !strings.Contains(shown, want) {
		t.Errorf("the command printed %q, want %q", shown, want)
	}
}
