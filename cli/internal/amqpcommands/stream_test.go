package amqpcommands

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestConsumeReadsAStream(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	c.Run(t, "", "queue", "declare", "s", "--type", "stream", "--max-age", "7D", "--segment-size", "1MB").Want(t, exit.OK)
	c.Run(t, "", "consume", "s", "--offset", "first").WantMessages(t, "").Want(t, exit.OK, "0 messages received")
	c.Run(t, "a\nb\n", "publish", "s").Want(t, exit.OK)
	c.Run(t, "", "publish", "s", "c", "--header", "x-stream-filter-value=eu").Want(t, exit.OK)
	c.Run(t, "", "publish", "s", "d", "--header", "x-stream-filter-value=us").Want(t, exit.OK)
	for offset, want := range map[string]string{
		"first": "a\nb\nc\nd\n", "last": "d\n", "next": "", "2": "c\nd\n", "9": "", "1h": "a\nb\nc\nd\n", "2001-01-01T00:00:00Z": "a\nb\nc\nd\n",
	} {
		c.Run(t, "", "consume", "s", "--offset", offset).WantMessages(t, want).Want(t, exit.OK)
	}
	c.Run(t, "", "consume", "s", "--offset", "0", "--filter", "eu", "-o", "offsets").WantMessages(t, "2\tc\n").Want(t, exit.OK, "use --offset 3")
	if r := c.Run(t, "", "consume", "s", "--offset", "0", "--count", "1", "--json"); !strings.Contains(r.Stdout, `"offset":0`) {
		t.Errorf("got %+v, want JSON with offset 0", r)
	}
	c.Run(t, "", "consume", "s").Want(t, exit.Usage, `"s" is a stream`)
	c.Run(t, "", "consume", "s", "--offset", "yesterday").Want(t, exit.Usage, "want first, last, next")
	c.Run(t, "", "consume", "s", "--offset", "0", "--requeue").Want(t, exit.Usage, "--requeue is for queues")
	c.Run(t, "", "consume", "s", "--filter", "eu").Want(t, exit.Usage, "--filter needs --offset")
}

func TestMistakesWithStreamsAreExplained(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	c.Run(t, "", "queue", "declare", "s", "--max-age", "7D").Want(t, exit.Usage, "--max-age needs --type stream")
	c.Run(t, "", "queue", "declare", "s", "--type", "quorum", "--segment-size", "1MB").Want(t, exit.Usage, "--segment-size needs --type stream")
	c.Run(t, "", "queue", "declare", "s", "--type", "stream", "--max-age", "7d").Want(t, exit.Usage, "such as 7D")
	c.Run(t, "", "queue", "declare", "s", "--type", "streams").Want(t, exit.Refused, "classic, quorum or stream")
	c.Run(t, "", "queue", "declare", "s", "--type", "stream").Want(t, exit.OK)
	c.Run(t, "", "get", "s").Want(t, exit.Failure, "consume s --offset first")
	c.Run(t, "", "purge", "s").Want(t, exit.Failure, "policy set NAME '^s$' --max-age 7D")
	for _, kind := range []string{"classic", "quorum"} {
		c.Run(t, "", "queue", "declare", kind, "--type", kind).Want(t, exit.OK)
		c.Run(t, "", "consume", kind, "--offset", "first").Want(t, exit.Usage, "is not a stream")
	}
}
