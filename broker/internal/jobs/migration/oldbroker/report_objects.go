package oldbroker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// messageOverhead estimates the bytes that a stored message needs besides its body.
const messageOverhead = 200

// adviceByKind says what to do about an object that the import leaves out.
var adviceByKind = map[string]string{
	"queue":    "Check that the clients work without them. If a whole queue is left out, consume its messages at the old broker.",
	"exchange": "Change their publishers and bindings to an exchange type that MirrorMQ has, before those clients move.",
	"binding":  "Bind these queues and exchanges anew, once their sources and destinations have replacements.",
	"policy":   "Durable queues are replicated without a policy, and other queues need one with ha-mode. Check that the queues work without these policies.",
	"user":     "Check that each client has a login in this cluster before it moves.",
}

// checkDefinitions reports the result of the trial import.
func (s *survey) checkDefinitions(f *findings) {
	byKind := make(map[string][]string)
	for _, one := range s.preview.LeftOut {
		byKind[one.Kind] = append(byKind[one.Kind], one.String())
	}
	for kind, objects := range base.InKeyOrder(byKind) {
		f.about(objects, leftOut, strings.ReplaceAll(kind, " ", "-")+"-definitions", fmt.Sprintf("These %s definitions don't come, or come only in part.", kind),
			cmp.Or(adviceByKind[kind], "If you need them, create them in this cluster in a form that MirrorMQ accepts."))
	}
	f.about(s.preview.Passed, warning, "existing", "This cluster keeps its own version of these objects.",
		"Compare both versions. To get the old broker's version, delete the object in this cluster first.")
	f.about(s.preview.Warnings, note, "changes", "The import of the definitions has these effects.", "Check that your clients and tools can work with them.")
	var held []string
	for _, one := range s.preview.HeldBack {
		held = append(held, one.Kind+" "+s.label(apitypes.QueueName{Vhost: one.Vhost, Name: one.Name})+": "+one.Reason)
	}
	f.about(held, warning, "links", "These shovels and federation settings come at the finish, which stops them there if it can. "+
		"A federated exchange runs on both sides for some seconds, and its messages then arrive twice.",
		"Check that this cluster can reach their URIs, and that no URI names the old broker. "+
			"Before the start, delete a link that copies a queue or an exchange to its namesake in this cluster. "+
			"After the finish, delete any queue 'federation: …' that the old broker has left at an upstream.")
}

// checkExchanges reports the state that plugins keep outside of queues. AMQP can't read that state.
func (s *survey) checkExchanges(f *findings) {
	var cached []string
	for _, q := range s.queues {
		if q.Arguments["x-message-deduplication"] == true {
			cached = append(cached, "queue "+s.label(q.QueueName))
		}
	}
	var delayed, hashed, sharded []string
	for _, x := range s.exchanges {
		kind := (&topology.Exchange{Kind: x.Type, Arguments: amqp.Table(x.Arguments)}).EffectiveKind()
		if x.Delays {
			delayed = append(delayed, s.counted(x.QueueName, x.Delayed, "waiting messages"))
		}
		if kind == topology.DeduplicationKind || kind == topology.RecentHistoryKind || x.Arguments["x-message-deduplication"] == true {
			cached = append(cached, "exchange "+s.label(x.QueueName))
		}
		if kind == topology.ConsistentHashKind || kind == topology.ModulusHashKind {
			hashed = append(hashed, s.label(x.QueueName))
		}
		isShard := func(q Queue) bool { return q.Vhost == x.Vhost && strings.HasPrefix(q.Name, "sharding: "+x.Name+" - ") }
		if strings.HasPrefix(kind, "x-") && slices.ContainsFunc(s.queues, isShard) {
			sharded = append(sharded, s.label(x.QueueName))
		}
	}
	f.about(delayed, leftOut, "delayed-messages", "Delayed messages wait inside these exchanges. The exchanges come, but such a message comes only once it has reached a queue.",
		"Move the publishers first. Finish only once no message waits at the old broker.")
	f.about(s.unaskedNodes, unread, "delayed-nodes", "Each node counts only its own delayed messages, and the migration can't ask these nodes.",
		"Name every node in --from or --from-api, or the finish can't prove that they are empty.")
	f.about(cached, leftOut, "caches", "These objects keep a cache for deduplication, or a recent history. The objects come, but each cache and history begins empty.",
		"Let consumers tolerate a duplicate of a message that was published at the old broker. "+
			"If a queue relies on RabbitMQ's plugin to forget the keys of consumed messages, it must have neither x-cache-size nor x-cache-ttl. "+
			"Let no consumer of a deduplicating queue return to LavinMQ: it would drop the messages that go back as duplicates.")
	f.about(hashed, warning, "hashes", "MirrorMQ has another hash function. These exchanges will send most keys to another queue than the old broker does.",
		"If the order of a key's messages matters, pause the publishers until these queues are empty. Then move all publishers together.")
	f.about(sharded, leftOut, "shards", "MirrorMQ doesn't create shards, or choose one for a consumer. The shards of these exchanges come as ordinary queues.",
		"Let the consumers name the shards' queues, or use one queue instead.")
}

// checkStreams reports the queues whose messages stay at the old broker.
func (s *survey) checkStreams(f *findings) {
	var streams, temporary []string
	for _, q := range s.queues {
		if q.Type == "stream" {
			streams = append(streams, s.counted(q.QueueName, q.Ready, "messages"))
		} else if q.record().IsTemporary() {
			temporary = append(temporary, s.counted(q.QueueName, q.Ready+q.Unacked, "messages"))
		}
	}
	f.about(streams, leftOut, "streams", "These streams come empty, with their arguments and bindings. Their messages and stored offsets stay at the old broker. "+
		"During the migration, each side's stream keeps only what is published on that side, and the finish does not wait for its readers.",
		"Move a stream's publishers first. Let each reader finish at the old broker, and then start it here at the offset 'first'. "+
			"If you need the old messages here, copy them with a shovel before the publishers move.")
	f.about(temporary, note, "temporary-queues", "These queues are exclusive, or auto-delete without being durable or having a name of their own. "+
		"They are not copied, and neither are their waiting messages. Clients declare such queues anew.",
		"Let each client empty its queue before it moves.")
	f.about(s.bridged(func(q *Queue) bool { return q.AutoDelete }), note, "auto-delete-queues",
		"These durable auto-delete queues come with their messages. But each side still deletes its queue, with the messages that wait there, "+
			"when its own last consumer leaves.",
		"Let the last consumer at the old broker empty its queue before it moves.")
}

func (s *survey) checkDisk(f *findings, comes apitypes.MigrationTotals) {
	if need := comes.Bytes + comes.Messages*messageOverhead; s.FreeDisk >= 0 && need > uint64(s.FreeDisk) {
		f.add(warning, "disk", fmt.Sprintf("The waiting messages need about %d MiB. The fullest broker of this cluster has %d MiB left before its disk alarm.", need>>20+1, s.FreeDisk>>20),
			"Add disk space, or let consumers shorten the queues before the drain. An alarm pauses the migration and all publishers.")
	}
}

// checkQueueNames reports the queues that the user has named, but that the old broker lacks.
func (s *survey) checkQueueNames(f *findings) {
	if len(s.unreadVhosts) == 0 {
		f.about(distinct(slices.DeleteFunc(slices.Concat(s.config.Queues, s.config.Ordered), s.hasQueue)), blocker, "unknown-queues",
			"The old broker has no such queues, or they can't be bridged.", "Check the names after --queue and --ordered, and the vhost.")
	}
	var reserved []string
	for _, q := range s.queues {
		if strings.HasPrefix(q.Name, "amq.gen") && !q.Exclusive && !q.AutoDelete {
			reserved = append(reserved, s.counted(q.QueueName, q.Ready+q.Unacked, "messages"))
		}
	}
	f.about(reserved, warning, "generated-names", "The old broker has chosen the names of these queues. No client can declare such a name in another broker.",
		"Empty them at the old broker, or the drain won't end. Let their clients choose names.")
}

// checkConsumers reports the consumers that hold messages back, or that expect to be alone.
func (s *survey) checkConsumers(f *findings) {
	f.about(s.bridged(func(q *Queue) bool { return s.exclusive[q.QueueName] }), warning, "exclusive-consumers",
		"These queues have an exclusive consumer. No message leaves such a queue until that consumer has left the old broker.",
		"Stop the consumer at the old broker before you start it here. Each side would accept one exclusive consumer.")
	f.about(s.bridged(func(q *Queue) bool { return q.Arguments["x-single-active-consumer"] == true }), warning, "single-active-consumer",
		"These queues have a single active consumer. During the migration, each side can have one.",
		"Move all consumers of such a queue together. If the order matters, name the queue with --ordered.")
	var unacked []string
	for _, q := range s.queues {
		if q.IsBridged() && q.Unacked > 0 {
			unacked = append(unacked, s.counted(q.QueueName, q.Unacked, "unacked messages"))
		}
	}
	f.about(unacked, note, "unacked", "Consumers hold messages of these queues. Such a message comes only if its consumer requeues it or disconnects.",
		"Let each consumer finish its work before it moves.")
}

// checkQueueSettings reports the settings with which a queue can drop or refuse messages.
func (s *survey) checkQueueSettings(f *findings) {
	isLimited := func(q *Queue) bool { return q.setting("max-length") != nil || q.setting("max-length-bytes") != nil }
	dropsHead := func(q *Queue) bool { return q.setting("overflow") == nil || q.setting("overflow") == "drop-head" }
	f.about(s.bridged(func(q *Queue) bool { return isLimited(q) && dropsHead(q) }), warning, "length-limits",
		"These queues drop their oldest messages when they are full. The messages of both sides together can exceed the limit.",
		"Move the consumers before the publishers, or raise the limit in this cluster.")
	f.about(s.bridged(func(q *Queue) bool { return isLimited(q) && !dropsHead(q) }), note, "full-queues",
		"These queues refuse messages when they are full. The old broker's messages still come, and can fill such a queue beyond its limit.",
		"Move the consumers before the publishers, or this cluster may refuse new messages.")
	f.about(s.bridged(s.limitsDeliveries), note, "delivery-limits", "These queues have a delivery limit. From RabbitMQ 4.0 on, the default is 20. Each lost connection of the migration counts as a delivery.",
		"Keep the network between both sides stable, and give the queues a dead-letter exchange.")
	f.about(s.bridged(func(q *Queue) bool { return q.setting("message-ttl") != nil }), note, "ttl",
		"A message's TTL begins anew when the message passes. That also holds for the property expiration.",
		"If one of these queues serves as a delay, expect delays of up to twice the TTL.")
	f.about(s.bridged(func(q *Queue) bool { return q.setting("expires") != nil }), note, "expiring-queues",
		"These queues expire when nobody uses them. The migration counts as a use.", "Expect them to stay until after the finish.")
	f.about(s.bridged(s.staysInMemory()), note, "transient-queues",
		"These queues are not durable, and no policy in this cluster mirrors them. Their messages come, but are lost if the broker that holds them stops.",
		"If a queue's messages matter, declare it as durable, or give it a policy with ha-mode before the start.")
	f.about(s.bridged((*Queue).IsDown), warning, "queues-down",
		"These queues don't deliver at present, so their messages can't come.", "Start the old broker's missing nodes, or repair the queues.")
}

// limitsDeliveries reports whether a queue has a delivery limit at the old broker.
func (s *survey) limitsDeliveries(q *Queue) bool {
	if limit := q.setting("delivery-limit"); limit != nil {
		return !strings.HasPrefix(fmt.Sprint(limit), "-")
	}
	return q.Type == "quorum" && IsRabbitMQ(s.old, 4, 0)
}
