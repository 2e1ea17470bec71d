package mqttclients

import "time"

// stewardPatience bounds the wait for a deadline of one second. Another broker's clock decides it, and
// pauses have set the clocks apart.
const stewardPatience = 45 * time.Second

var willScenes = []scene{
	{name: "a retained will", play: retainedWill, isFragile: true},
	{name: "DISCONNECT and the will", play: willAndDisconnect, isFragile: true},
	{name: "a takeover", play: takeover, isFragile: true},
	{name: "a delayed will", play: delayedWill, isFragile: true},
	{name: "a will's delay ends", play: willAfterItsDelay, isFragile: true},
	{name: "a silent client", play: silentClient, isFragile: true},
}

const will = " will-topic=@/state will-qos=1 will-payload=gone"

// watch returns a guest that gets the wills of a visit. It needs no pings.
func (v *visit) watch() *guest {
	return v.connect("client=@watcher clean=1 keep-alive=60").subscribe("@/state:1")
}

func retainedWill(v *visit) {
	watcher := v.watch()
	v.connect("client=@device clean=1 will-retain=1 will-content-type=text/plain" + will).drop()
	watcher.receive("payload=gone retain=0 content-type=text/plain")
	v.connect("client=@late clean=1").subscribe("@/state:1").receive("payload=gone retain=1")
}

func willAndDisconnect(v *visit) {
	watcher := v.watch()
	v.connect("client=@device clean=1 will-payload=withdrawn" + will).disconnect()
	device := v.connect("client=@device clean=1 will-qos=2" + will)
	device.send("DISCONNECT reason=0x04")
	device.expectEnd("")
	watcher.receive("payload=gone")
}

func takeover(v *visit) {
	watcher := v.watch()
	old := v.connect("client=@device clean=1" + will)
	v.connect("client=@device clean=1").publish("topic=@/state payload=back")
	old.expectEnd("0x8e")
	watcher.receive("payload=gone")
	watcher.receive("payload=back")
}

func delayedWill(v *visit) {
	const persistent = "client=@device session-expiry=600 will-delay=600"
	watcher := v.watch()
	v.connect(persistent + " will-payload=withdrawn" + will).drop()
	device := v.connect(persistent+will, "present=1")
	device.publish("topic=@/state payload=back")
	watcher.receive("payload=back")
	device.drop()
	v.connect("client=@device clean=1", "present=0") // The session's end makes the will due.
	watcher.receive("payload=gone")
}

func willAfterItsDelay(v *visit) {
	watcher := v.watch()
	v.connect("client=@device session-expiry=600 will-delay=1" + will).drop()
	watcher.patience = stewardPatience
	watcher.receive("payload=gone")
	v.connect("client=@device session-expiry=1", "present=1")
}

func silentClient(v *visit) {
	watcher := v.watch()
	began := time.Now()
	device := v.connect("client=@device clean=1 keep-alive=1" + will)
	device.patience = 2 * usualPatience
	device.expectEnd("0x8d")
	v.demand(time.Since(began) >= 1500*time.Millisecond, "the broker has given up after %v, want 1.5 s", time.Since(began))
	watcher.receive("payload=gone")
}
