package differential

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// known is a deliberate difference.
type known struct {
	// words begin the entry of docs/reference/differences.md that tells users about it.
	words string
	// fields matches the whole names of the fields whose values may differ. It is nil if the scripts avoid the case.
	fields *regexp.Regexp
}

func fields(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile("^(" + strings.Join(patterns, "|") + ")(/.*)?$")
}

var knownDifferences = []known{
	{"| [delivery limit]", nil},             // Each quorum queue names its limit.
	{"- **Requeue position.**", nil},        // A quorum queue has at most one unacked message.
	{"- **[Priorities]", nil},               // A script with a quorum queue sets none.
	{"- **During a memory alarm**", nil},    // A script then declares and binds nothing.
	{"- **`basic.get`**", nil},              // No script asks such a queue.
	{"- **[Dead letters]", nil},             // None goes to a queue that may refuse it.
	{"- **A deletion with if-empty**", nil}, // A script sets it only while the queue has no unacked message.
	{"| [consumer timeout]", fields("consumers/consumer_timeout")},
	{"- **`x-acquired-count`**", fields("(headers|dead letter)/x-acquired-count")},
	{"- **`CC`.**", fields("dead letter/CC")},
	{"- **A nack**", fields("basic.nack/(Multiple|Requeue)")},
	{"- **A quorum queue's consumer count**", fields("(quorum|queue.declare-ok)/ConsumerCount")},
	{"| a deleted queue's consumers", nil}, // script.lists leaves them out.
	{"| names and addresses", fields("queues/(node|leader|members|online)", "consumers/channel_details/(connection_name|name|node|peer_port)")},
	{"| rates and counters", fields(".*(messages|ready|unacknowledged|reductions)_details", ".*/message_stats", "queues/consumer_(capacity|utilisation)")},
	{"| sizes", fields("queues/(memory|message_bytes|message_bytes_(ready|unacknowledged))")},
	{"| storage", fields("queues/.*_(ram|persistent|paged_out)", "queues/(reductions|storage_version|open_files)")},
	{"| a binding's `properties_key`", fields("bindings/properties_key")},
	{"| `x-queue-type`", fields("queues/arguments/x-queue-type")},
	{"| missing fields", fields(
		"exchanges/user_who_performed_action",
		"queues/(exclusive|single_active)_consumer_tag",
		"queues/(head_message_timestamp|internal|internal_owner|publishers|messages_ready_(high|normal|returned)|.*_dlx)",
	)},
}

func isKnown(d difference) bool {
	return slices.ContainsFunc(knownDifferences, func(k known) bool { return k.fields != nil && k.fields.MatchString(d.field) })
}

func TestTheManualListsEachKnownDifference(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/differences.md")
	testsupport.Must(t, err)
	for _, k := range knownDifferences {
		if !strings.Contains(string(page), "\n"+k.words) {
			t.Errorf("no line of differences.md begins with %q", k.words)
		}
	}
}
