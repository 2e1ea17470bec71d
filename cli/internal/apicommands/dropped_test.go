package apicommands

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestAReleaseWarnsOfDroppedMessages(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	run := func(line string) clitest.Result { return clitest.Shell{URL: api}.Run(t, "", strings.Fields(line)...) }
	run("queue declare short --max-length 5").Want(t, exit.OK)
	run("queue declare brief --arg x-message-ttl:=0").Want(t, exit.OK)
	run("publish short m --delay 2h --count 7").Want(t, exit.OK)
	run("delayed release short --all").Want(t, exit.OK, "dropped 2 messages during the release: over_length_limit")
	run("publish brief m --delay 2h --count 7").Want(t, exit.OK)
	run("delayed release brief --all").Want(t, exit.OK, "dropped 7 messages during the release: expired")
}

func TestAReleaseWarnsIfItCannotReadTheCounts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		queue   string
		answers int32 // how many requests for the counts succeed
		reason  string
	}{
		{`{}`, 9, "no counts of removed messages"}, // release 0.3.0
		{`{"messages_removed":{}}`, 0, "answered 500"},
		{`{"messages_removed":{}}`, 1, "answered 500"},
		{`{"messages_removed":{}}`, 2, "answered 500"},
	} {
		var asked atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch {
			case r.Method == http.MethodPost:
				io.WriteString(w, `{"messages":3}`)
			case asked.Add(1) <= c.answers:
				io.WriteString(w, c.queue)
			default:
				w.WriteHeader(http.StatusInternalServerError)
			}
		}))
		t.Cleanup(server.Close)
		r := clitest.Shell{URL: server.URL}.Run(t, "", "delayed", "release", "q", "--all")
		const warning = `warning: cannot tell whether queue "q" dropped messages during the release`
		r.Want(t, exit.OK)
		if !strings.Contains(r.Stderr, warning) || !strings.Contains(r.Stderr, c.reason) {
			t.Errorf("%+v: standard error is %q, want the warning with its reason", c, r.Stderr)
		}
	}
}
