package mqtt

import (
	"fmt"
	"net/url"
	"slices"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const sessionsPath = "mqtt/sessions/%2f"

// awaitUnused waits until the given number of sessions has no client, and returns them.
func (b served) awaitUnused(want int) (list []apitypes.MQTTSession) {
	b.t.Helper()
	wait.For(b.t, fmt.Sprint(want, " unused sessions"), func() bool {
		list = bt.Get[[]apitypes.MQTTSession](b.t, b.Broker, sessionsPath+"?away_seconds=0")
		return len(list) == want
	})
	return list
}

func TestAnOperatorDeletesASessionAtAnyBroker(t *testing.T) {
	c := startCluster(t)
	const id = "hall/1"
	b, path := c.at(2), sessionsPath+"/"+url.PathEscape(id)
	c.run("clean session", expectCleanBacklog)
	watcher := c.at(1).connect("clean=1 client=watcher").Subscribe("will:1")
	device := c.at(1).connect(persistent+id+largeWill(3)).Subscribe("t:1", "$share/g/jobs:1")
	bt.Request(t, b.Broker, bt.Guest, "DELETE", path, "", 409)
	if s := bt.Get[apitypes.MQTTSession](t, b.Broker, path); s.Node == nil || *s.Node != "b1" || s.AwaySeconds != nil {
		t.Errorf("got %+v, want a session with a connection at b1", s)
	}
	device.Sync()
	device.Socket.Close()
	if s := b.awaitUnused(1)[0]; s.ClientID != id || s.Node != nil || s.Subscriptions != 2 || !s.HasWill || *s.ExpirySeconds != 3600 {
		t.Errorf("got %+v, want the device's session with two subscriptions and a will", s)
	}

	b.put("users/m", `{"password":"m","tags":"monitoring"}`)
	if list := bt.Request(t, b.Broker, "m:m", "GET", "mqtt/sessions", "", 200); list != "[]" {
		t.Errorf("a user without the vhost got %s, want no session", list)
	}
	b.put("permissions/%2f/m", bt.AllPermissions)
	bt.Request(t, b.Broker, "m:m", "GET", path, "", 200)
	bt.Request(t, b.Broker, "m:m", "DELETE", path, "", 401)
	bt.Request(t, b.Broker, "m:m", "POST", sessionsDeletion, "", 401)

	b.request("DELETE", path, "")
	watcher.Receive("topic=will payload=xxx")
	b.awaitQueues("mqtt-subscription-", 0)
	bt.Request(t, b.Broker, bt.Guest, "DELETE", path, "", 404)
	c.at(3).connect(persistent+id, "present=0")
}

func TestDeletingUnusedSessionsMakesRoomAndSparesTheOthers(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	b := startSmall(t)
	connected := b.connect(persistent + "connected").Subscribe("t:1")
	for i := range 200 {
		b.connect(fmt.Sprint(persistent, i)).Disconnect()
	}
	unused := 200 + b.fillPersistentSessions()
	b.awaitUnused(unused)
	b.expectRefusal(5, persistent+"a-new-one", "0x97")

	nearLimit := func() bool {
		return slices.ContainsFunc(bt.Get[[]apitypes.Attention](t, b.Broker, "attention"), func(a apitypes.Attention) bool {
			return a.Reason == apitypes.ReasonMQTTLimit && a.Count == 1 && a.Cases[0].MQTTLimit.Name == "lasting_sessions"
		})
	}
	if !nearLimit() {
		t.Error("want the persistent sessions to need attention")
	}
	for _, query := range []string{"?away_seconds=", "?away_seconds=-1", "?usr=x", "?user=%zz"} {
		bt.Request(t, b.Broker, bt.Guest, "GET", sessionsDeletion+query, "", 400)
	}
	b.expectDeleted(sessionsDeletion, b.preview(sessionsDeletion+"?away_seconds=3000"), apitypes.MQTTDeleted{})
	b.expectDeleted(sessionsDeletion, b.preview(sessionsDeletion), apitypes.MQTTDeleted{Deleted: unused})
	if nearLimit() {
		t.Error("want no attention after the deletion")
	}
	b.connect(persistent + "a-new-one").Publish("topic=t qos=1 payload=1")
	connected.Receive("payload=1")
}
