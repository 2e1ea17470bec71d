package topology

import "github.com/mirrormq/mirrormq/internal/model/objects"

// A queue can be ordered by key: messages with the same key go to one consumer at a time, in order. A message's key
// is the value of a header. "Group" here means the messages of one key, and not a replicated group.

// groupHeaderArgument is the queue argument that names the header with a message's key. No policy can set it:
// a queue reads a message's key when the message arrives, so the messages from before the policy would have no keys.
const groupHeaderArgument = "x-group-header"

// GroupHeader returns the name of the header by whose value the queue is ordered, or "". It ignores
// an invalid argument, which an earlier release may have stored.
func (q *Queue) GroupHeader() string {
	if name, _ := q.Arguments[groupHeaderArgument].(string); objects.ValidName(name) {
		return name
	}
	return ""
}
