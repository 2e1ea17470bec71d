// Package mqttclients has the simulated clients of MQTT 3.1.1 and 5. They follow docs/messaging/mqtt.md, and
// have the habits of mqtt.js and Paho.
//
//	link.go      one connection, over TCP or WebSocket
//	client.go    a program that keeps its client id across its connections
//	outbox.go    the messages that it publishes
//	inbox.go     its subscriptions, and the messages that it gets
//	answers.go   the moments at which it acknowledges them
//	tourist.go   plays the scenes of scenes_*.go, on topics and sessions of their own, with guest.go
package mqttclients

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// The rare events of the clients.
const (
	sessionMoved     stage.Event = "MQTT: a persistent session goes on at another broker after a fault"
	oldLinkLives     stage.Event = "MQTT: a client connects while its former connection lives"
	publishRepeated  stage.Event = "MQTT: a PUBLISH of QoS 2 is repeated after a fault"
	releaseRepeated  stage.Event = "MQTT: a client repeats a PUBREL"
	deliveryRepeated stage.Event = "MQTT: a broker repeats a PUBLISH of QoS 2"
	answeredLater    stage.Event = "MQTT: a client acknowledges on a later connection"
	sharedRepeated   stage.Event = "MQTT: a shared subscription repeats a message"
	cleanLasted      stage.Event = "MQTT: a clean session outlives a fault, and gets all its messages"
	queueMoved       stage.Event = "MQTT: an operator moves a session's queue"
)

// Troupe has two clients with persistent sessions, one with clean sessions, and a tourist.
var Troupe = stage.Troupe{
	Name: "mqtt",
	Events: append(sceneEvents(),
		sessionMoved, oldLinkLives, publishRepeated, releaseRepeated, deliveryRepeated, answeredLater, sharedRepeated,
		cleanLasted, queueMoved,
	),
	Cast: cast,
}

// role says how a client uses its session.
type role struct {
	name       string
	persistent bool
	qos        int           // of its own subscription
	gap        time.Duration // the longest time between two bursts of its messages; 0 if it publishes none
}

func cast(a *stage.Actor) {
	routes := routesForSubscribers(a.Routes)
	first := a.IntN(len(routes))
	own := routes[first]
	shared := &sharedSubscription{route: routes[(first+1)%len(routes)]}
	shared.queue = &ledger.Queue{Name: "mqtt-shared", MayLoseTransient: true}
	roles := []role{
		{name: "mqtt-device", persistent: true, qos: 1 + a.IntN(2), gap: 200 * time.Millisecond},
		{name: "mqtt-subscriber", persistent: true, qos: 2, gap: stage.Pick(a, []time.Duration{0, time.Second})},
		{name: "mqtt-browser", qos: 1 + a.IntN(2), gap: 600 * time.Millisecond},
	}
	a.Play("mqtt-tourist", tour)
	for _, r := range roles {
		a.Play(r.name, func(a *stage.Actor) {
			if r.persistent && (a.Chance(4) || a.MovesQueues) {
				a.Play("mqtt-operator", func(operator *stage.Actor) { moveQueue(operator, "mqtt-subscription-"+a.Name+"qos1") })
			}
			newClient(a, r, own, shared).play()
		})
	}
}

// routesForSubscribers leaves out the routes that a publisher can take without the exchange.
func routesForSubscribers(all []*ledger.Route) (routes []*ledger.Route) {
	for _, r := range all {
		if r.Direct == "" {
			routes = append(routes, r)
		}
	}
	return routes
}

// moveQueue moves a queue between the groups until the storm ends.
func moveQueue(a *stage.Actor, name string) {
	for a.Working() && a.Phase() == stage.Stormy {
		if a.Move("/", name) {
			a.Reach(queueMoved)
		}
		a.Rest(time.Second, 4*time.Second)
	}
}
