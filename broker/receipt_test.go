package broker_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/replicate"
)

// slowestDisk models a disk on which no fsync in the background ever ends. So a power failure loses all
// early entries that follow the last entry that has waited for its fsync.
type slowestDisk struct{ written, synced atomic.Int64 } // counts of early appends

type slowestDiskLog struct {
	replicate.EarlyLog
	disk *slowestDisk
}

func (d *slowestDisk) wrap(l replicate.EarlyLog) replicate.Log { return slowestDiskLog{l, d} }

// atRisk returns the number of appends that a power failure would lose now.
func (d *slowestDisk) atRisk() int64 { return d.written.Load() - d.synced.Load() }

func (l slowestDiskLog) AppendEarly(g entry.GroupID, entries []entry.Entry, state *entry.HardState, done func(error)) {
	l.EarlyLog.AppendEarly(g, entries, state, func(err error) {
		l.disk.written.Add(1)
		done(err)
	})
}

func (l slowestDiskLog) Append(g entry.GroupID, entries []entry.Entry, state *entry.HardState, done func(error)) {
	syncs := len(entries) > 0
	l.EarlyLog.Append(g, entries, state, func(err error) {
		if syncs {
			l.disk.synced.Store(l.disk.written.Load()) // The callbacks run in the order of the appends.
		}
		done(err)
	})
}

func TestAReceiptWaitsForTheFsyncOfEarlyEntries(t *testing.T) {
	t.Parallel()
	disk := new(slowestDisk)
	config := broker.Config{Name: "b1", Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", STOMP: "127.0.0.1:0", Groups: 1}
	b, err := broker.Tuning{WrapLog: disk.wrap}.Start(t.Context(), config)
	bt.Must(t, err)
	t.Cleanup(func() { bt.StopBroker(t, b) })
	for name, frames := range map[string][]string{
		"disconnect": {"DISCONNECT receipt:r"},
		"pipelined":  {"SEND destination:/queue/other", "DISCONNECT receipt:r"},
		"ack":        {"ACK id:ID receipt:r"},
		"nack":       {"NACK id:ID requeue:false receipt:r"},
		"commit":     {"BEGIN transaction:t", "ACK id:ID transaction:t", "COMMIT transaction:t receipt:r"},
	} {
		c := stomptest.Dial(t, b.Addr("stomp").String()).Login()
		c.Do("SEND destination:/queue/other")
		text := ""
		for _, frame := range frames {
			text += stomptest.Text(frame)
		}
		if strings.Contains(text, "id:ID") {
			c.Do("SEND destination:/queue/" + name)
			c.Do("SUBSCRIBE id:s ack:client destination:/queue/" + name)
			text = strings.Replace(text, "id:ID", "id:"+c.Expect("MESSAGE").Get("ack"), 1)
		}
		wait.For(t, "an early entry", func() bool {
			c.Send("SEND destination:/queue/other")
			return disk.atRisk() > 0
		})
		bt.Must(t, c.Write(text))
		c.Expect("RECEIPT receipt-id:r")
		if n := disk.atRisk(); n > 0 {
			t.Errorf(bt.BrokenPromise+"%s: a power failure after the receipt loses %d entries, want none", name, n)
		}
	}
}
