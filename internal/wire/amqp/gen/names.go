package main

import "strings"

// initialisms are the words that Go writes in capitals.
var initialisms = map[string]string{"id": "ID"}

// overrides maps a name in the specification to its Go name, where the usual conversion is wrong.
var overrides = map[string]string{
	"nowait":   "NoWait",
	"reserved": "ClusterID", // the last property, which AMQP 0-8 and RabbitMQ call cluster-id
}

// public turns a name of the specification into an exported Go name.
func public(name string) string {
	if n, ok := overrides[name]; ok {
		return n
	}
	var b strings.Builder
	for _, word := range strings.Split(name, "-") {
		if capitals, ok := initialisms[word]; ok {
			b.WriteString(capitals)
			continue
		}
		b.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	return b.String()
}

func typeName(c class, m method) string { return public(c.Name) + public(m.Name) }
