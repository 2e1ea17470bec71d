package command

import (
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/help"
	"github.com/mirrormq/mirrormq/cli/internal/serve"
)

// layouts arranges the help of the commands that have many flags, with the most used first. A flag
// that is not named here appears under "Flags".
var layouts = map[string]help.Layout{
	"":      {Footer: exit.Help},
	"serve": serve.Help,
	"cluster": {
		First:  []string{"data", "brokers", "restart"},
		Groups: []help.Group{{Title: "Ports", Flags: append([]string{"amqp-port", "http-port", "prometheus-port", "backbone-port"}, serve.ProtocolPortFlags()...)}},
	},
	"publish": {Groups: []help.Group{
		{Title: "Properties of the message", Flags: []string{
			"header", "content-type", "persistent", "priority", "expiration", "delay", "deliver-at", "deduplication-key",
			"message-id", "correlation-id", "reply-to", "type", "app-id", "content-encoding",
		}},
		{Title: "Confirms", Flags: []string{"mandatory", "confirm", "ack-quorum", "window", "timeout"}},
	}},
	"consume": {
		First:  []string{"follow", "count", "output", "exec"},
		Groups: []help.Group{{Title: "Acknowledgements", Flags: []string{"requeue", "ack", "no-ack", "prefetch"}}},
	},
	"get":              {First: []string{"count", "requeue", "output"}},
	"queue declare":    queueDeclareLayout,
	"exchange declare": exchangeDeclareLayout,
	"policy set": {Groups: []help.Group{
		queueLimits, queueRetries, duplicates,
		{Title: "Other settings", Flags: []string{"ack-quorum", "alternate", "consumer-timeout", "federation-upstream", "federation-upstream-set", "arg"}},
	}},
	"queue set": {Groups: []help.Group{queueLimits, queueRetries, duplicates}},
	"shovel add": {Groups: []help.Group{
		{Title: "Source", Flags: []string{"from-queue", "from-exchange", "from-key", "from", "from-password-file"}},
		{Title: "Destination", Flags: []string{"to-queue", "to-exchange", "to-key", "to", "to-password-file"}},
		{Title: "Operation", Flags: []string{"vhost", "delete-after", "ack-mode", "prefetch", "reconnect-delay", "wait", "json", "timeout"}},
	}},
	"migrate": {Groups: []help.Group{
		{Title: "The two brokers", Flags: []string{"from", "to", "from-api", "from-password-file", "to-password-file"}},
		{Title: "Steps", Flags: []string{"dry-run", "finish", "force", "drain", "back", "forward", "cancel"}},
		{Title: "Vhosts and queues", Flags: []string{"vhost", "ordered", "definitions", "queue"}},
		{Title: "Waiting and output", Flags: []string{"detach", "quiet-time", "yes", "json", "timeout"}},
	}},
	"bench run":     benchLayout,
	"bench latency": benchLayout,
	"bench quorums": {
		First: []string{"rate", "duration", "warm-up", "publishers", "size", "window"},
		Groups: []help.Group{
			{Title: "Results", Flags: []string{"html", "svg", "markdown", "json"}},
			{Title: "Brokers that bench starts", Flags: []string{"brokers", "delay", "binary", "dir"}},
		},
	},
	"bench idle":    {Groups: benchBrokers},
	"bench backlog": {First: []string{"messages", "size", "kill"}, Groups: benchBrokers[:1]},
	"bench pinned":  {First: []string{"bytes", "size", "settle"}, Groups: benchBrokers},
	"bench compare": {Groups: []help.Group{
		{Title: "Results", Flags: []string{"html", "json", "history", "commit"}}, benchLoad, benchTiming,
	}},
}

var (
	queueDeclareLayout = help.Layout{
		First: []string{"type"},
		Groups: []help.Group{
			queueLimits, queueRetries,
			{Title: "Delivery", Flags: []string{"single-active", "max-priority", "group-header", "consumer-timeout"}},
			duplicates,
		},
	}
	exchangeDeclareLayout = help.Layout{
		First: []string{"type", "alternate"},
		Groups: []help.Group{
			{Title: "Special types", Flags: []string{"hash-header", "hash-property", "history-length", "delayed-type"}},
			duplicates,
		},
	}
	queueLimits = help.Group{Title: "Limits and dead letters", Flags: []string{
		"ttl", "dead-letter", "dead-letter-key", "max-length", "max-length-bytes", "overflow", "expires",
	}}
	queueRetries = help.Group{Title: "Retries", Flags: []string{"delivery-limit", "retry", "retry-min", "retry-max", "retry-multiplier"}}
	duplicates   = help.Group{Title: "Duplicates", Flags: []string{"deduplicate", "cache-size", "cache-ttl", "deduplication-header"}}
)

var (
	benchLayout = help.Layout{
		First:  []string{"duration", "publishers", "consumers", "size", "rate", "brokers", "delay", "html"},
		Groups: append([]help.Group{benchLoad, benchTiming}, benchBrokers...),
	}
	benchLoad = help.Group{Title: "Load", Flags: []string{
		"publishers", "consumers", "size", "rate", "queues", "queue-type", "window", "prefetch", "ack-every", "ack-quorum",
		"transient", "fan-out", "fill-first", "driver",
	}}
	benchTiming  = help.Group{Title: "Timing", Flags: []string{"duration", "count", "warm-up", "drain", "rest", "kill-after"}}
	benchBrokers = []help.Group{
		{Title: "A broker that bench starts", Flags: []string{"broker", "binary", "dir"}},
		{Title: "A broker that is running", Flags: []string{"url", "pid", "data"}},
	}
)
