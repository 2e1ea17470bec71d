package rabbitconf

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/text/erlang"
)

// ShovelsFlag is the flag that maps the name of each static shovel to its keys, in JSON or YAML.
const ShovelsFlag = "shovels"

// shovelsKey, a dot and a name are the key of a static shovel. Its value has Erlang's syntax.
const shovelsKey = "shovel.shovels"

// putShovels converts [{name, [settings]}].
func putShovels(p *parser, t term) {
	for _, item := range t.value.Items {
		name, settings, isPair := item.Pair()
		s := t.below("."+name, settings.String())
		if s.Line > 0 {
			s.Line = item.Line
		}
		if _, isRepeated := p.index[s.Key]; isRepeated || !isPair {
			s.Key, s.Value = skipped, "this shovel does not run: write {name, [settings]}, with a name of its own"
		}
		p.add(s)
	}
}

// addShovels converts the static shovels to the keys of dynamic ones. The broker checks the values.
func (t *translator) addShovels() {
	values := map[string]string{}
	for _, s := range t.shovels {
		settings, err := erlang.ParseList(s.Value)
		switch {
		case !t.runsShovels():
			t.warn(s, "as in RabbitMQ, the shovel runs only if rabbitmq_shovel is enabled, in its standard mode")
		case t.given[ShovelsFlag] != "":
			t.warn(s, "--"+ShovelsFlag+" replaces all static shovels: repeat this one there")
		case err != nil:
			t.warn(s, "this shovel does not run: write its settings as a list")
		default:
			t.decryptTerms(s, settings)
			keys, unused := convertShovel(propertiesOf(settings))
			if len(unused) > 0 {
				t.warn(s, "these settings of the shovel have no effect: "+strings.Join(unused, ", "))
			}
			text, _ := json.Marshal(keys) // The conversions return only what JSON can hold.
			values[strings.TrimPrefix(s.Key, shovelsKey+".")] = string(text)
		}
	}
	if len(values) > 0 {
		text, _ := json.Marshal(values)
		t.set(ShovelsFlag, string(text), Setting{File: cmp.Or(t.shovels[0].File, "the file")}, "they take messages as soon as the broker runs")
	}
}

func (t *translator) runsShovels() bool {
	if cmp.Or(t.values["shovel.operating_mode"], "standard") != "standard" {
		return false
	}
	return t.installation == nil || t.installation.enables("rabbitmq_shovel")
}

// shovelKeys holds the keys of a dynamic shovel.
type shovelKeys map[string]any

// move sets a key from a property, if that is present, and removes the property.
func (k shovelKeys) move(key string, from properties, name string, convert func(erlang.Term) any) {
	if _, has := from[name]; has {
		k[key] = convert(from.take(name))
	}
}

// convertShovel also returns the names of the settings that it does not know. RabbitMQ ignores those too.
func convertShovel(top properties) (k shovelKeys, unused []string) {
	k = shovelKeys{}
	var from, to properties
	if _, isCurrent := top["source"]; isCurrent {
		from, to = top.nested("source"), top.nested("destination")
		k.addSource(from, from)
		k.addDestination(to, to)
	} else { // Before RabbitMQ 3.7, the ends held only URIs and declarations.
		from, to = top.nested("sources"), top.nested("destinations")
		k.addSource(from, top)
		k.addDestination(to, top)
	}
	k.move("ack-mode", top, "ack_mode", func(t erlang.Term) any { return strings.ReplaceAll(t.Text, "_", "-") })
	k.move("reconnect-delay", top, "reconnect_delay", asLiteral)
	for _, rest := range []properties{top, from, to} {
		unused = append(unused, slices.Sorted(maps.Keys(rest))...)
	}
	return k, slices.DeleteFunc(unused, func(name string) bool { return strings.Contains(name, "://") }) // A misplaced URI has a password.
}

// addEnd converts the settings that both ends have.
func (k shovelKeys) addEnd(side string, end properties) (isAMQP10 bool) {
	k.move(side+"-protocol", end, "protocol", asText)
	for _, name := range []string{"broker", "brokers", "uris"} {
		k.move(side+"-uri", end, name, asTexts)
	}
	if k[side+"-protocol"] == "amqp10" {
		return true
	}
	k.move(side+"-declarations", end, "declarations", asDeclarations)
	return false
}

func (k shovelKeys) addSource(end, options properties) {
	k.move("src-prefetch-count", options, "prefetch_count", asLiteral)
	k.move("src-consumer-name", options, "consumer_name", asText)
	k.move("src-delete-after", options, "delete_after", asLiteral)
	k.move("src-delete-after-duration", options, "delete_after_duration", asLiteral)
	if k.addEnd("src", end) {
		k.move("src-address", options, "source_address", asText)
		return
	}
	k["src-predeclared"] = true // Only the declarations declare anything.
	if queue := options.take("queue").Text; queue != "" {
		k["src-queue"] = queue
	}
	k.move("src-consumer-args", options, "consumer_args", asTable)
}

func (k shovelKeys) addDestination(end, options properties) {
	k.move("dest-add-forward-headers", options, "add_forward_headers", asLiteral)
	k.move("dest-add-timestamp-header", options, "add_timestamp_header", asLiteral)
	if k.addEnd("dest", end) {
		k.move("dest-address", options, "target_address", asText)
		k.move("dest-properties", options, "properties", asTextObject)
		k.move("dest-application-properties", options, "application_properties", asTextObject)
		k.move("dest-message-annotations", options, "message_annotations", asTextObject)
		return
	}
	if k["dest-protocol"] == "local" {
		k.move("dest-exchange", options, "dest_exchange", asText)
		k.move("dest-exchange-key", options, "dest_routing_key", asText)
	}
	k.move("dest-publish-properties", options, "publish_properties", func(t erlang.Term) any { return asFields(t) })
	fields := options.nested("publish_fields")
	k.move("dest-exchange", fields, "exchange", asText)
	k.move("dest-exchange-key", fields, "routing_key", asText)
	for name := range fields {
		if name != "mandatory" && name != "immediate" && name != "ticket" {
			k["publish_fields."+name] = true // The broker stops the shovel, which would send messages astray.
		}
	}
}

// asDeclarations converts ['queue.declare', {'queue.bind', [fields]}].
func asDeclarations(t erlang.Term) any {
	list := []any{}
	for _, item := range t.Items {
		method, value, _ := item.Pair()
		fields := asFields(value)
		fields["method"] = cmp.Or(method, item.Text)
		list = append(list, fields)
	}
	return list
}

// asFields converts the fields of a method of AMQP 0-9-1, or the properties of a message.
func asFields(t erlang.Term) map[string]any {
	fields := map[string]any{}
	for name, value := range propertiesOf(t.Items) {
		switch name {
		case "arguments", "headers":
			fields[name] = asTable(value)
		case "passive", "durable", "exclusive", "auto_delete", "internal", "if_unused", "if_empty", "delivery_mode", "priority", "timestamp":
			fields[name] = asLiteral(value)
		default:
			fields[name] = value.Text
			if value.Text == "undefined" { // It removes a property.
				fields[name] = ""
			}
		}
	}
	return fields
}
