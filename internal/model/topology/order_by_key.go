package topology

// groupHeaderArgument is the queue argument that names the header with a message's key. No policy can
// set it, because the messages that are already in the queue would have no keys.
const groupHeaderArgument = "x-group-header"

// GroupHeader returns the name of the header by whose value the queue is ordered, or "". It ignores
// an invalid argument, which an earlier release may have stored.
func (q *Queue) GroupHeader() string {
	if name, _ := q.Arguments[groupHeaderArgument].(string); validName(name) {
		return name
	}
	return ""
}

func checkHeaderName(v any) string {
	if !isHeaderName(v) {
		return `"expected a string of 1 to 255 bytes"`
	}
	return ""
}
