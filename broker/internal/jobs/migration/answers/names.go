package answers

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

const (
	shadowPrefix = pumps.MigrationPrefix + "shadow"
	replyPrefix  = pumps.MigrationPrefix + "reply"
	// maxName is the length of an AMQP short string.
	maxName = 255
)

// inboxName returns the name of the inbox for a client's queue. The name holds the queue's name, so
// any broker of the cluster can restore a reply_to. If that name is too long, a hash stands for it.
func inboxName(prefix, queue string) string {
	if name := prefix + "." + queue; len(name) <= maxName-len("999.") {
		return name
	}
	return fmt.Sprintf("%s-%x", prefix, sha256.Sum256([]byte(queue)))
}

// A dead node keeps the names of its exclusive queues locked. So after a refusal, a side numbers its
// inboxes: mirrormq.migration.1.reply.NAME.
const spareNames = 1000

var numbered = regexp.MustCompile(`^` + regexp.QuoteMeta(pumps.MigrationPrefix) + `\d+\.`)

// withNumber returns the name that an inbox has at the broker.
func withNumber(name string, n int) string {
	if n == 0 {
		return name
	}
	return fmt.Sprintf("%s%d.%s", pumps.MigrationPrefix, n, strings.TrimPrefix(name, pumps.MigrationPrefix))
}

func withoutNumber(name string) string {
	return numbered.ReplaceAllLiteralString(name, pumps.MigrationPrefix)
}

// isDirectReply reports whether the name is an address for direct reply-to, which no listing shows.
func isDirectReply(queue string) bool {
	return isGenerated(queue) && strings.Contains(queue, ".reply-to.")
}

// isGenerated reports whether a broker has chosen the name, as for amq.gen-… and direct reply-to.
func isGenerated(queue string) bool { return strings.HasPrefix(queue, "amq.") }
