package alarms

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/queue"
)

func TestAnAlarmNamesWhatHoldsTheMemory(t *testing.T) {
	uses := []queue.MemoryUse{{Vhost: "/", Name: "a", Keys: 10 << 20, Contents: 20 << 20}, {Vhost: "v", Name: "b", Keys: 30 << 20, Messages: 100}}
	const want = "deduplication keys: about 40.0 MiB in 2 of the queues, most in 'b' in vhost 'v' (wait until they expire, or delete the queues); " +
		"bodies of messages in queues that are kept in memory: about 20.0 MiB in 1 of the queues, most in 'a' in vhost '/' (consume or purge them)"
	if got := describeHolders(uses, 100<<20); got != want {
		t.Errorf("the holders are\n%s\nwant\n%s", got, want)
	}
	if got := describeHolders(uses, 100<<30); !strings.HasPrefix(got, "no queue holds much") {
		t.Errorf("the holders of 100 GiB are %q, want no queue", got)
	}
}
