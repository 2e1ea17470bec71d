package messaging

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestADelayedPublishSharesItsSubmissionWithFewOtherBytes(t *testing.T) {
	g := &recordingGroup{}
	c := newClient(newTestService(nil, g), nil)
	b := c.submitter.buffer(1)
	r := &route{targets: []target{{buffer: b, queues: []entry.QueueID{1}}}}
	for i := range 63 {
		o, body := queueargs.PublishOptions{}, make([]byte, 1000)
		if i%21 == 20 {
			o.Delay.For, body = time.Hour, nil
		}
		b.prepare(false, 0, o.Delay.For > 0, len(body)+publishOverhead)
		b.enqueue(&Channel{conn: c, incoming: incoming{options: o}}, r, &r.targets[0], []byte{0, 0}, body)
	}
	c.submitter.flush()
	for i, s := range g.taken {
		if delayed := i%2 == 1; s.Delays != delayed || (delayed && len(s.Ops) > 4<<10) || len(g.taken) != 6 {
			t.Errorf("submission %d of %d has %d bytes (delays: %v), want 6, and every second one small and delayed", i, len(g.taken), len(s.Ops), s.Delays)
		}
	}
}
