package exit

import (
	"regexp"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/base"
)

// details finds the names in RabbitMQ's texts, which MirrorMQ sends too. AMQP has no fields for them. The SDK
// has chosen the kind before, so a name that misleads a pattern can only spoil a hint.
var details = map[client.Kind]func() *regexp.Regexp{
	client.KindNoQueue:         base.LazyRegexp(`(?s)no queue '(?P<name>.*)' in vhost(?: '(?P<vhost>.*)'$)?`),
	client.KindNoExchange:      base.LazyRegexp(`(?s)no exchange '(?P<name>.*)' in vhost(?: '(?P<vhost>.*)'$)?`),
	client.KindNoPermission:    base.LazyRegexp(`(?s)access to (?:queue|exchange) .* in vhost '(?P<vhost>.*)' refused for user '(?P<user>.*)'`),
	client.KindInequivalent:    base.LazyRegexp(`(?s)inequivalent arg '(?P<argument>[^']*)'(?:.* but current is (?:(?P<unset>none)|'(?P<current>.*)')$)?`),
	client.KindInvalidArgument: base.LazyRegexp(`(?s)invalid arg '(?P<argument>[^']*)'(?:.*, got (?P<valueType>\w+)"$)?`),
	client.KindWrongQueueType:  base.LazyRegexp(` of queue type rabbit_(?P<queueType>\w+)_queue$`),
	client.KindIsStream:        base.LazyRegexp(`(?s)(?P<method>\S+) not supported by stream(?: queues queue '(?P<name>.*)' in vhost '(?P<vhost>.*)'$)?`),
}

// readDetails fills in the fields that the reply's text names.
func (r *Reply) readDetails() {
	pattern := details[r.Kind]
	if pattern == nil {
		return
	}
	found := map[string]string{}
	for i, value := range pattern().FindStringSubmatch(r.text) {
		found[pattern().SubexpNames()[i]] = value
	}
	r.Name = found["name"]
	r.Vhost = found["vhost"]
	r.User = found["user"]
	r.Argument = found["argument"]
	r.Current = found["current"]
	r.IsUnset = found["unset"] != ""
	r.ValueType = found["valueType"]
	r.QueueType = found["queueType"]
	r.Method = found["method"]
}
