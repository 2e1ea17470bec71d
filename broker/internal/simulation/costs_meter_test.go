package simulation

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"runtime/debug"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/bus"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// meter returns what all brokers together have done during a load, divided by the load's units.
func (r *run) meter(units int, load func() error) (costs, error) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection would empty the pools at a random moment.
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)

	var messages []bus.Message // Parsing them at once would add to the allocations.
	r.bus.Tap(func(m bus.Message) {
		m.Payload = bytes.Clone(m.Payload)
		messages = append(messages, m)
	})
	runtime.GC() // Together with the collection in totals, this leaves the pools empty in every play.
	before := r.totals()
	runtime.MemProfileRate = 1
	err := load()
	runtime.MemProfileRate = 0
	r.bus.Tap(r.overhear)

	c := r.totals()
	for _, m := range messages {
		if m.Class != backbone.Beats {
			c[kindOf(m)]++
		}
	}
	for name := range c {
		c[name] = (c[name] - before[name]) / float64(units)
	}
	return c, err
}

// totals returns the counts so far. No virtual time passes meanwhile.
func (r *run) totals() costs {
	traffic := r.bus.Traffic()
	c := costs{packets: float64(traffic.Packets), sentBytes: float64(traffic.Bytes)}
	for _, h := range r.hosts {
		disk, _ := h.now()
		c[fsyncs] += float64(h.syncs.Load())
		c[writtenBytes] += float64(disk.Written())
	}
	for _, record := range heapProfile() {
		if isBrokers(record.Stack()) {
			c[allocations] += float64(record.AllocObjects)
			c[allocatedBytes] += float64(record.AllocBytes)
		}
	}
	return c
}

// heapProfile returns the recorded allocations of the process. Go records several tiny objects without pointers as one.
func heapProfile() []runtime.MemProfileRecord {
	runtime.GC() // The profile ends at the latest collection.
	var records []runtime.MemProfileRecord
	for {
		n, fits := runtime.MemProfile(records, true)
		if fits {
			return records[:n]
		}
		records = make([]runtime.MemProfileRecord, 2*n)
	}
}

// isBrokers reports whether the innermost call of this module is the product's. So the allocations of the clients, and
// of the simulated network and disks, don't count.
func isBrokers(stack []uintptr) bool {
	frames := runtime.CallersFrames(stack)
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if name, isOurs := strings.CutPrefix(frame.Function, "github.com/mirrormq/mirrormq/"); isOurs {
			return !strings.HasPrefix(name, "broker/internal/simulation") && !strings.HasPrefix(name, "internal/testsupport")
		}
	}
	return false
}

// kindOf returns the name of the count of a message between brokers.
func kindOf(m bus.Message) string {
	switch {
	case m.Class == backbone.Replication:
		_, n := binary.Uvarint(m.Payload) // The group precedes the type.
		switch raftpb.MessageType(m.Payload[n]) {
		case raftpb.MsgApp:
			return "appends"
		case raftpb.MsgAppResp:
			return "answers to appends"
		}
		return "heartbeats and their answers"
	case peermsg.Is(m.Payload[1:]):
		return "proofs"
	}
	if message, err := groupmsg.Parse(m.Payload[1:]); err == nil {
		switch message.Body.(type) {
		case *groupmsg.Submit:
			return "submissions"
		case groupmsg.Results, groupmsg.Deliver:
			return "results and deliveries"
		}
	}
	return "other messages"
}
