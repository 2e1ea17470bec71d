package mqtt

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestABackupHasPersistentSessionsAndRetainedMessages(t *testing.T) {
	from := start(t)
	from.connect(persistent+"c"+willOn("will")).Subscribe("t:2", "$share/g/jobs:1")
	p := from.clean()
	p.Publish("qos=1 retain=1 topic=state/a payload=saved content-type=text")
	p.Publish("qos=1 retain=1 topic=state/b payload=saved")
	saved, to := bt.BackupOf(t, from.Broker, ""), startAnother(t)
	p = to.clean()
	p.Publish("qos=1 retain=1 topic=state/b payload=newer")
	for _, step := range []struct {
		query              string
		sessions, retained int
	}{{"?vhost=/&queue=" + queueOf("c"), 0, 0}, {"", 1, 1}, {"", 0, 0}} {
		got := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, to.Broker, step.query, saved, 200))
		if got.Sessions != step.sessions || got.Retained != step.retained {
			t.Errorf("the restore has created %d sessions and %d retained messages, want %+v", got.Sessions, got.Retained, step)
		}
	}
	watcher := to.clean().Subscribe("will:1", "state/#:1")
	watcher.Receive("topic=state/a payload=saved retain=1 content-type=text")
	watcher.Receive("topic=state/b payload=newer retain=1")
	s := to.connect(persistent+"c", "present=1")
	p.Publish("qos=2 topic=t")
	s.Receive("topic=t qos=2")
	p.Publish("qos=1 topic=jobs")
	s.Receive("topic=jobs")
	to.expectOnly(watcher, "will", "")
}

func TestARestoreKeepsTheLimitOnRetainedMessages(t *testing.T) {
	from := start(t)
	for _, topic := range []string{"a", "b", "c"} {
		from.clean().Publish("qos=1 retain=1 topic=" + topic + " payload=" + strings.Repeat("x", 3<<20))
	}
	to := startAnother(t, func(c *broker.Config) { c.MemoryLimit = 64 << 20 }) // That leaves 8 MiB for them.
	to.put("broker/settings", `{"memory_limit":{"of_memory":1}}`)
	if answer := bt.RestoreTo(t, to.Broker, "", bt.BackupOf(t, from.Broker, ""), 409); !strings.Contains(answer, "would exceed their limit") {
		t.Errorf("got %s, want a refusal because of the limit", answer)
	}
}
