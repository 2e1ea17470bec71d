package topology

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var sampleSession = mqttstate.Session{
	Client: "c", Holder: mqttstate.Holder{ID: 1, Broker: "b", Tidying: true, Expiry: 2, Left: 3},
	Will: []byte("will"), WillDelay: 4, Subscriptions: []byte("filters"), Flights: []byte("flights"),
	Login: mqttstate.Login{User: "u", Address: "::1"},
}

func appendSampleDevices(dst []byte, vhost string) []byte {
	dst = AppendChangeSession(dst, vhost, &mqttstate.Change{Parts: mqttstate.AllParts, Session: sampleSession})
	dst = AppendRetain(dst, vhost, &mqttstate.Retained{Key: "a.", Expires: 9, Message: []byte("stays")})
	gone := &mqttstate.Retained{Key: "gone", Message: []byte("deleted")}
	dst = AppendDeleteRetained(AppendRetain(dst, vhost, gone), vhost, gone.Key, gone.Version())
	return AppendExpireRetained(AppendRetain(dst, vhost, &mqttstate.Retained{Key: "a", Expires: 8, Message: []byte("expires")}), vhost, 8)
}

func TestDevicesSurviveACheckpointAndEndWithTheirVhost(t *testing.T) {
	d := newDriver(t)
	d.apply(AppendPutVhost(nil, Vhost{Name: "v"}))
	large := &mqttstate.Retained{Key: "large", Message: bytes.Repeat([]byte("x"), 4<<20)}
	d.apply(AppendRetain(appendSampleDevices(nil, "v"), "v", large))
	if d.fx.Changed || !d.fx.MQTTChanged {
		t.Errorf("got the effects %+v, want a change of the devices that spares the caches of routes", d.fx)
	}
	usage := d.state.MQTT().Usage()
	d.restart()
	restored := d.state.MQTT().Of("v")
	got := fmt.Sprint(*restored.Session("c"), *restored.RetainedAt("a."), restored.RetainedAt("a"), restored.Usage())
	if want := fmt.Sprint(sampleSession, mqttstate.Retained{Key: "a.", Expires: 9, Message: []byte("stays")}, nil, usage); got != want || usage.Retained != 2 {
		t.Errorf("got %s, want %s and two retained messages", got, want)
	}

	takeover := AppendChangeSession(nil, "v", &mqttstate.Change{IfHolder: 1, Parts: mqttstate.HolderPart, Session: mqttstate.Session{Client: "c", Holder: mqttstate.Holder{ID: 2}}})
	expectCode(t, "a takeover", d.do(takeover), OK)
	if !slices.Equal(d.fx.FormerHolders, []uint64{1}) {
		t.Errorf("the former holders are %v, want 1", d.fx.FormerHolders)
	}
	expectCode(t, "a second takeover from the same holder", d.do(takeover), InUse)
	d.apply(AppendDeleteVhost(nil, "v"))
	if d.state.MQTT().Usage() != (mqttstate.Usage{}) {
		t.Errorf("the usage is %+v without the vhost, want none", d.state.MQTT().Usage())
	}
	expectCode(t, "a change without the vhost", d.do(takeover), NoVhost)
}

func TestACheckpointKeepsTheOldFormatOfASessionWithoutALogin(t *testing.T) {
	d := newDriver(t)
	old := AppendChangeSession(nil, "/", &mqttstate.Change{Parts: mqttstate.AllParts &^ (mqttstate.LoginPart | mqttstate.DeparturePart), Session: sampleSession})
	d.apply(old)
	var saved bytes.Buffer
	testsupport.Must(t, d.state.Checkpoint(&saved))
	if !bytes.Contains(saved.Bytes(), old[1:]) { // A record has its length after the first byte.
		t.Error("want the checkpoint to have the record that release 0.4.0 can read")
	}
}

// The loop takes the snapshot, so a copy of the retained messages would hold up every declare.
func TestASnapshotCopiesNoRetainedMessageAndIgnoresLaterChanges(t *testing.T) {
	d := newDriver(t)
	d.apply(appendSampleDevices(nil, "/"))
	d.apply(AppendRetain(nil, "/", &mqttstate.Retained{Key: "large", Message: make([]byte, 4<<20)}))
	var want, got bytes.Buffer
	testsupport.Must(t, d.state.Checkpoint(&want))

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	write := d.state.Snapshot()
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 1<<20 {
		t.Errorf("the snapshot has allocated %d bytes, want far less than the message's 4 MiB", allocated)
	}

	d.apply(AppendRetain(nil, "/", &mqttstate.Retained{Key: "large"}))
	d.apply(AppendChangeSession(nil, "/", &mqttstate.Change{IfHolder: 1, Session: sampleSession}))
	d.queue("later")
	testsupport.Must(t, write(&got))
	if !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("the snapshot has written %d bytes, want the %d from before the changes", got.Len(), want.Len())
	}
}
