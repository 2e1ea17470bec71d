package alarms

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
	"github.com/mirrormq/mirrormq/queue"
)

// holder sums up one kind of memory over all queues.
type holder struct {
	what, remedy string
	of           func(*queue.MemoryUse) int64
	bytes        int64
	queues       int
	largest      *queue.MemoryUse
}

// describeHolders says what the queues hold in memory and how to free it, the largest part first. It
// leaves out the parts below a hundredth of the memory in use.
func describeHolders(uses []queue.MemoryUse, inUse int64) string {
	const drain, wait = "consume or purge them", "wait for the retries, or purge the queues"
	holders := []holder{
		{what: "bodies of messages in queues that are kept in memory", remedy: drain, of: func(u *queue.MemoryUse) int64 { return u.Contents }},
		{what: "records of waiting messages", remedy: drain, of: func(u *queue.MemoryUse) int64 { return u.Messages }},
		{what: "deduplication keys", remedy: "wait until they expire, or delete the queues", of: func(u *queue.MemoryUse) int64 { return u.Keys }},
		{what: "paused retries", remedy: wait, of: func(u *queue.MemoryUse) int64 { return u.Pauses }},
		{what: "keys of ordered queues", remedy: "ack their messages, " + wait, of: func(u *queue.MemoryUse) int64 { return u.Lines }},
	}
	for i := range holders {
		for k := range uses {
			holders[i].add(&uses[k])
		}
	}
	base.SortStable(holders, func(a, b holder) int { return cmp.Compare(b.bytes, a.bytes) })
	var parts []string
	for _, h := range holders {
		if h.bytes > inUse/100 {
			parts = append(parts, fmt.Sprintf("%s: about %s in %d of the queues, most in '%s' in vhost '%s' (%s)",
				h.what, bytesize.Format(h.bytes), h.queues, h.largest.Name, h.largest.Vhost, h.remedy))
		}
	}
	return cmp.Or(strings.Join(parts, "; "), "no queue holds much: look at the connections, and at the number of queues and bindings")
}

func (h *holder) add(use *queue.MemoryUse) {
	if bytes := h.of(use); bytes > 0 {
		h.bytes += bytes
		h.queues++
		if h.largest == nil || bytes > h.of(h.largest) {
			h.largest = use
		}
	}
}

// DiskUse is the size of the messages in a queue or a stream.
type DiskUse struct {
	Queue *topology.Queue
	Bytes int64
}

// describeDisk names the largest queues and streams.
func describeDisk(uses []DiskUse, logBytes int64) string {
	uses = slices.DeleteFunc(uses, func(u DiskUse) bool { return u.Bytes <= logBytes/100 })
	base.Sort(uses, func(a, b DiskUse) int { return cmp.Compare(b.Bytes, a.Bytes) })
	var parts []string
	for _, use := range uses[:min(len(uses), 3)] {
		what := fmt.Sprintf("queue '%s'", use.Queue.Name)
		if traces.IsStream(use.Queue.Name) {
			what = "a trace"
		} else if use.Queue.IsStream() {
			what = fmt.Sprintf("stream '%s'", use.Queue.Name)
		}
		parts = append(parts, fmt.Sprintf("%s in vhost '%s': %s", what, use.Queue.Vhost, bytesize.Format(use.Bytes)))
	}
	parts = append(parts, "the log, with all queues: "+bytesize.Format(logBytes), "if that is little, look for other programs' files")
	return strings.Join(parts, "; ")
}
