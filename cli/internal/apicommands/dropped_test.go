package apicommands

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestMovesAndReleasesWarnOfDroppedMessages(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	run := func(line string) clitest.Result { return clitest.Shell{URL: api}.Run(t, "", strings.Fields(line)...) }
	run("queue declare dead").Want(t, exit.OK)
	const refusing = "--max-length 5 --arg x-overflow=reject-publish-dlx"
	for _, c := range []struct {
		queue, flags, warning string
		code                  int
	}{
		{"roomy", "", "", exit.OK},
		{"short", "--max-length 5", "dropped 15 messages during the move: over_length_limit", exit.OK},
		{"brief", "--arg x-message-ttl:=0", "dropped 20 messages during the move: expired", exit.OK},
		{"refusing", refusing, "", exit.Undelivered},
		{"passing", refusing + " --arg x-dead-letter-exchange= --arg x-dead-letter-routing-key=dead", "have left their queue", exit.Undelivered},
	} {
		run("queue declare "+c.queue+" "+c.flags).Want(t, exit.OK)
		run("publish --declare to-"+c.queue+" m --count 20").Want(t, exit.OK)
		r := run("retry to-"+c.queue+" --to "+c.queue).Want(t, c.code, c.warning)
		if c.warning == "" && strings.Contains(r.Stderr, "warning") {
			t.Errorf("%s: want no warning, got %s", c.queue, r.Stderr)
		}
	}
	run("publish short m --delay 2h --count 7").Want(t, exit.OK)
	run("delayed release short --all").Want(t, exit.OK, "dropped 7 messages during the release: over_length_limit")
	run("publish brief m --delay 2h --count 7").Want(t, exit.OK)
	run("delayed release brief --all").Want(t, exit.OK, "dropped 7 messages during the release: expired")
}
