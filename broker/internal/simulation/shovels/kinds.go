package shovels

import (
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// kind describes a line: a source, a destination, and the links between them. The line's keeper is the actor that
// plays its operator.
type kind struct {
	name string
	// source holds the arguments of the source queue. If it is nil, the line has no such queue, and takes its
	// messages from amq.topic.
	source stage.Object
	// repeats, unless it is nil, is the reason why the link may pass a message twice.
	repeats *losses.Excuse
	// before returns the requests that must precede the shovel. It may be nil.
	before func(line) []request
	// shovel adapts the default definition, which leads from the source to the destination. If it is nil, the line
	// has no shovel, and its keeper starts moves instead.
	shovel func(line, stage.Object)
	// federation is the kind of the federation link that feeds the shovel, or "".
	federation string
	// finite says that the shovel deletes itself.
	finite    bool
	obstacles []obstacle
}

// obstacle keeps a link from passing messages, until it is removed.
type obstacle struct {
	event       stage.Event // counted if the link's status gives a reason for waiting while the obstacle is in place
	put, remove func(line) []request
}

var (
	// classic, strict and stream are arguments of source queues.
	classic = stage.Object{}
	// strict drops a message at its first failed delivery. A message that a link requeues must not count as failed, and
	// this queue turns such a bug into a loss, which the ledger finds.
	strict = stage.Object{"x-queue-type": "quorum", "x-delivery-limit": 0}
	stream = stage.Object{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 100 << 10}
)

var kinds = []*kind{
	{name: "full", source: strict, shovel: func(line, stage.Object) {}, obstacles: []obstacle{fullQueue, invalidProperty}},
	{name: "routed", source: strict, before: line.routeToDestination, shovel: toExchange, obstacles: []obstacle{noBinding, noExchange}},
	{name: "guarded", source: classic, before: line.admitCourier, shovel: asCourier, obstacles: []obstacle{noPermission, noTopic}},
	{name: "counted", source: classic, shovel: withCount, finite: true},
	{name: "stream", source: stream, shovel: fromStream, repeats: losses.StreamShovel, obstacles: []obstacle{fullQueue}},
	{name: "amqp10", source: classic, shovel: overAMQP10, repeats: losses.InexactLink, obstacles: []obstacle{fullQueue}},
	{name: "pool", source: strict, before: line.federateQueue, shovel: fromDownstream, federation: "queue"},
	{name: "site", before: line.federateExchange, shovel: fromDownstream, federation: "exchange"},
	{name: "moved", source: classic},
}

func (k *kind) key() string          { return "via." + k.name }
func (k *kind) from() string         { return k.name + "-source" }
func (k *kind) to() string           { return k.name + "-destination" }
func (k *kind) isStream() bool       { return k.source["x-queue-type"] == "stream" }
func (k *kind) exchangePath() string { return "exchanges/%2F/" + k.name }
func (k *kind) bindingPath() string  { return "bindings/%2F/e/" + k.name + "/q/" + k.to() }

func toExchange(l line, definition stage.Object) {
	delete(definition, "dest-queue")
	definition["dest-exchange"] = l.name
	definition["dest-exchange-key"] = l.name
}

// asCourier makes the shovel publish as the user courier. The keeper's messages have the user_id guest, which a
// broker refuses from any other user, so the shovel must cope with that.
func asCourier(l line, definition stage.Object) {
	toExchange(l, definition)
	definition["dest-uri"] = l.remote(courier, "%2F")
}

// withCount makes the shovel delete itself after some messages. The last definition of a run has no such limit, because
// it must empty the source.
func withCount(l line, definition stage.Object) {
	if l.Phase() < stage.Calm {
		definition["src-delete-after"] = stage.Pick(l.Actor, []any{1 + l.IntN(30), 1 + l.IntN(30), "queue-length"})
	}
}

func fromStream(_ line, definition stage.Object) {
	definition["src-consumer-args"] = stage.Object{"x-stream-offset": "first"}
}

func overAMQP10(l line, definition stage.Object) {
	for _, side := range stage.Pick(l.Actor, [][]string{{"src"}, {"dest"}, {"src", "dest"}}) {
		definition[side+"-protocol"] = "amqp10"
		definition[side+"-uri"] = l.remote(guest, "%2F")
		definition[side+"-address"] = "/queues/" + definition[side+"-queue"].(string)
		delete(definition, side+"-queue")
		delete(definition, side+"-predeclared")
	}
}

// fromDownstream makes the shovel read the queue that the federation link fills, in a vhost with the line's name. So
// the messages come back to the vhost "/", in which the simulation's other clients consume.
func fromDownstream(l line, definition stage.Object) {
	definition["src-uri"] = l.anyEnd(l.name)
	definition["src-queue"] = l.name
}

var fullQueue = obstacle{
	event: "a link waits for a full queue",
	put: func(l line) []request {
		limit := stage.Object{"max-length": l.IntN(3)}
		return []request{put("policies/%2F/"+l.name, stage.Object{"pattern": "^" + l.to() + "$", "definition": limit})}
	},
	remove: func(l line) []request { return []request{remove("policies/%2F/" + l.name)} },
}

var invalidProperty = obstacle{
	event: "a link sets invalid messages aside",
	put: func(l line) []request {
		definition := l.definition()
		definition["dest-publish-properties"] = stage.Object{"expiration": "soon"}
		return []request{l.define(definition)}
	},
	remove: func(l line) []request { return []request{l.define(l.definition())} },
}

var noBinding = obstacle{
	event:  "a link waits for a binding",
	put:    func(l line) []request { return []request{remove(l.bindingPath() + "/" + l.name)} },
	remove: line.routeToDestination,
}

var noExchange = obstacle{
	event:  "a link waits for an exchange",
	put:    func(l line) []request { return []request{remove(l.exchangePath())} },
	remove: line.routeToDestination,
}

var noPermission = obstacle{
	event:  "a link waits for a permission",
	put:    func(line) []request { return []request{permit("^$")} },
	remove: func(line) []request { return []request{permit(".*")} },
}

var noTopic = obstacle{
	event: "a link waits for a topic's permission",
	put: func(l line) []request {
		return []request{put("topic-permissions/%2F/"+courier, stage.Object{"exchange": l.name, "write": "^$", "read": "^$"})}
	},
	remove: func(line) []request { return []request{remove("topic-permissions/%2F/" + courier)} },
}

func permit(write string) request {
	return put("permissions/%2F/"+courier, stage.Object{"configure": ".*", "write": write, "read": ".*"})
}

func (l line) routeToDestination() []request {
	return []request{
		put(l.exchangePath(), stage.Object{"type": "topic", "durable": true}),
		{http.MethodPost, l.bindingPath(), stage.Object{"routing_key": l.name}},
	}
}

func (l line) admitCourier() []request {
	return append(l.routeToDestination(), put("users/"+courier, stage.Object{"password": courier, "tags": ""}), permit(".*"))
}
