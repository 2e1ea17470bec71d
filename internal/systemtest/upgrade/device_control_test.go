package upgrade

import (
	"fmt"
	"math"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks the state of MQTT that format level 5 has added.

// swappedDots is the setting that swaps dots and slashes in routing keys. Only the writer's brokers have it.
const swappedDots = "mqtt.dots_separate_levels: false"

// lookalikes leaves two sessions whose ids differ only by a line break. Each has its own waiting message.
func (w *writer) lookalikes(life string) {
	for i, client := range []string{life + "-meter", life + "-meter\n"} {
		s, c := w.session(client, 5, math.MaxUint32)
		topic := fmt.Sprintf("%s/meter.%d", life, i)
		c.Subscribe(topic + ":1").Disconnect()
		s.Probe = "qos=1 payload=reading topic=" + topic
		s.Probed, s.Waiting = s.Probe, []string{s.Probe}
		connectClean(w.t, w.mqttAddress()).Publish(s.Probe)
	}
}

// deleteDevices deletes a retained message as an operator does. It also ends the only session of a shared
// subscription, which deletes the subscription's queue.
func (w *writer) deleteDevices(life string) {
	api, topic := w.http(w.running[0]), life+"/retained/removed"
	connectClean(w.t, w.mqttAddress()).Publish("retain=1 qos=1 payload=old topic=" + topic)
	const path = "/api/mqtt/deletion/retained/%2F"
	var preview apitypes.MQTTPreview
	wait.For(w.t, "the retained message", func() bool {
		call(w.t, "GET", api, path+"?filter="+url.QueryEscape(topic), nil, &preview)
		return len(preview.Targets) == 1
	})
	call(w.t, "POST", api, path, apitypes.MQTTDeletion{Targets: preview.Targets}, nil)
	w.manifest.Devices.Absent = append(w.manifest.Devices.Absent, topic)

	s := session{Client: life + "-leaver", Version: 5, Expiry: math.MaxUint32}
	address := w.brokers.Brokers[w.running[0]].Config.MQTTAddress()
	s.connect(w.t, address, "").Subscribe("$share/" + s.Client + "/nothing:1").Disconnect()
	w.manifest.Gone = append(w.manifest.Gone, queuesOf(w.t, api, s.Client)...)
	s.Expiry = 0
	s.connect(w.t, address, "clean=1").Disconnect()
	wait.For(w.t, "the end of the shared queue", func() bool { return len(queuesOf(w.t, api, s.Client)) == 0 })
}

// withdrawRetained publishes a retained message that a full queue refuses. The former message must stay.
func (w *writer) withdrawRetained(life string) {
	name, stays := life+".refusing", "retain=1 qos=1 payload=stays topic="+life+"/refusing"
	w.declareApart(name, amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	must(w.t, w.channel("/").QueueBind(name, name, "amq.topic", false, nil))
	c := connectClean(w.t, w.mqttAddress())
	c.Publish(stays)
	c.Send("PUBLISH id=1 retain=1 qos=1 payload=refused topic=" + life + "/refusing")
	c.Expect("PUBACK id=1 reason=0x97")
	c.Disconnect()
	w.manifest.Devices.Retained = append(w.manifest.Devices.Retained, stays)
}

// connectIn connects to the session that has its vhost's name.
func connectIn(t *testing.T, address, vhost string, want ...string) *mqtttest.Client {
	t.Helper()
	s := session{Client: vhost, Version: 5, Expiry: math.MaxUint32}
	return s.connect(t, address, "password=guest user="+vhost+":guest", want...)
}

// restoredSession restores a vhost with a session, which converts the keys of the session's bindings.
func (w *writer) restoredSession(life string) {
	api, vhost, all := w.http(w.running[0]), life+"-devices", permission{".*", ".*", ".*"}
	call(w.t, "PUT", api, "/api/vhosts/"+vhost, object{}, nil)
	call(w.t, "PUT", api, "/api/permissions/"+vhost+"/guest", all, nil)
	connectIn(w.t, w.brokers.Brokers[w.running[0]].Config.MQTTAddress(), vhost).Subscribe("a.dot/#:0").Disconnect()
	file := filepath.Join(w.t.TempDir(), "backup")
	w.command("backup", "--vhost", vhost, file)
	call(w.t, "DELETE", api, "/api/vhosts/"+vhost, nil, nil)
	w.command("restore", file)
	call(w.t, "PUT", api, "/api/permissions/"+vhost+"/guest", all, nil)
	w.manifest.user("guest").Permissions[vhost] = all
	w.manifest.Devices.Restored = append(w.manifest.Devices.Restored, vhost)
}

// resumeRestored checks that each restored session still gets the messages of its subscription.
func (r *reader) resumeRestored() {
	r.t.Helper()
	for _, vhost := range r.manifest.Devices.Restored {
		c := connectIn(r.t, r.mqtt[0], vhost, "present=1")
		c.Send("PUBLISH topic=a.dot/b payload=probe")
		c.Expect("PUBLISH topic=a.dot/b payload=probe")
		c.Disconnect()
	}
}

// orphanedWill leaves a session with a waiting will, and deletes its user. The user has the session's name.
func (w *writer) orphanedWill(life string) {
	api, s := w.http(w.running[0]), session{Client: life + "-orphan", Version: 5, Expiry: math.MaxUint32}
	call(w.t, "PUT", api, "/api/users/"+s.Client, object{"password": "secret", "tags": ""}, nil)
	call(w.t, "PUT", api, "/api/permissions/%2F/"+s.Client, permission{".*", ".*", ".*"}, nil)
	c := s.connect(w.t, w.brokers.Brokers[w.running[0]].Config.MQTTAddress(), fmt.Sprintf(
		"user=%s password=secret will-retain=1 will-qos=1 will-topic=%[1]s/will will-payload=gone will-delay=%d", s.Client, longExpiry))
	c.Send("DISCONNECT reason=4") // This reason keeps the will.
	c.ExpectEnd()
	call(w.t, "DELETE", api, "/api/users/"+s.Client, nil, nil)
	w.manifest.Devices.Orphans = append(w.manifest.Devices.Orphans, s.Client)
	w.manifest.Devices.Departure = "the client sent DISCONNECT"
}

// compareLogins checks that every broker knows the user and the address of the orphaned sessions.
func (r *reader) compareLogins() {
	r.t.Helper()
	for _, api := range r.http {
		for _, client := range r.manifest.Devices.Orphans {
			var s apitypes.MQTTSession
			call(r.t, "GET", api, "/api/mqtt/sessions/%2F/"+client, nil, &s)
			if s.User != client || !strings.HasPrefix(s.Address, "127.0.0.1") || !s.HasWill {
				r.t.Errorf(systemtest.BrokenPromise+"the session is %+v, want the user %s from 127.0.0.1, and a will", s, client)
			}
			if want := r.manifest.Devices.Departure; s.LeftBecause != want {
				r.t.Errorf(systemtest.BrokenPromise+"the client %s has left because %q, want %q", client, s.LeftBecause, want)
			}
		}
	}
}

// endOrphans ends the orphaned sessions. The broker must refuse their wills, because the users are gone.
func (r *reader) endOrphans() {
	r.t.Helper()
	for i, client := range r.manifest.Devices.Orphans {
		(&session{Client: client, Version: 5}).connect(r.t, r.mqtt[0], "clean=1").Disconnect()
		wait.For(r.t, "the refusal of the will of "+client, func() bool {
			_, metrics, err := systemtest.API{URL: "http://" + r.http[0]}.Send(r.t.Context(), "GET", "/metrics", nil)
			return err == nil && strings.Contains(metrics, fmt.Sprintln(`{reason="will_refused"}`, i+1))
		})
		expectNoRetained(r.t, r.mqtt[0], client+"/will")
	}
}

// compareTopicKeys checks that dots and slashes still swap, although no broker has that setting any more.
func (r *reader) compareTopicKeys() {
	r.t.Helper()
	if !r.manifest.Devices.SwappedDots {
		return
	}
	for broker, address := range r.mqtt {
		ch := r.channel(broker, "/")
		q, err := ch.QueueDeclare("", false, false, true, false, nil)
		must(r.t, err)
		must(r.t, ch.QueueBind(q.Name, "hosts.#", "amq.topic", false, nil))
		deliveries, err := ch.Consume(q.Name, "", true, false, false, false, nil)
		must(r.t, err)
		connectClean(r.t, address).Publish("qos=1 topic=hosts/10.0.0.1")
		if got, want := next(r.t, deliveries).RoutingKey, "hosts.10/0/0/1"; got != want {
			r.t.Errorf(systemtest.BrokenPromise+"the topic has the routing key %q, want %q", got, want)
		}
		must(r.t, ch.Close())
	}
}
