package shovels

import (
	"strings"
	"testing"
)

func TestShovelsAreValidated(t *testing.T) {
	const ends, queue = `"src-uri":"amqp://","dest-uri":["amqp://"],`, `"src-uri":"amqp://","dest-uri":"amqp://","src-queue":"q",`
	const ends10 = `"src-protocol":"amqp10","dest-protocol":"amqp10","src-uri":"amqp://127.0.0.1:1","dest-uri":"amqp://127.0.0.1:1","src-address":"a",`
	for _, c := range [][2]string{
		{queue + `"prefetch-count":0,"delete-after":"queue-length","ack-mode":"no-ack","add-timestamp-header":true,"publish-properties":[]`, ""},
		{queue + `"src-protocol":"local","reconnect-delay":0.5,"dest-exchange":"","src-consumer-args":{"x-priority":1}`, ""},
		{ends10 + `"dest-address":"b","dest-properties":{"subject":"s","colour":"red"},"dest-message-annotations":{"x-a":"b"}`, ""},
		{queue + `"internal":true,"internal_owner":{"kind":"queue","name":"q","virtual_host":"/"},"src-consumer-name":""`, ""},
		{queue + `"dest-queue":"q"`, "would circle forever"},
		{queue + `"dest-exchange":"amq.default","dest-exchange-key":"q"`, "would circle forever"},
		{`"src-uri":"amqp://","dest-uri":"amqp:///%2f","src-queue":"q","dest-queue":"q"`, "would circle forever"},
		{`"src-uri":"amqp://a:b@north","dest-uri":"amqp://north:5672","src-queue":"q","dest-queue":"q"`, "would circle forever"},
		{`"src-uri":"amqp://","dest-uri":"amqp:///shop","src-queue":"q","dest-queue":"q"`, ""},
		{`"src-uri":"amqp://","dest-uri":"amqp://north","src-queue":"q","dest-queue":"q"`, ""},
		{queue + `"dest-queue":"q","src-delete-after":"queue-length"`, ""},
		{ends + `"src-exchange":"amq.default","dest-queue":"q"`, "can't be a source"},
		{queue + `"src-delete-after-duration":"1m"`, "src-delete-after-duration should be"},
		{`"src-queue":"q","dest-uri":"amqp://"`, `Key "src-uri" not found`},
		{`"src-queue":"q","src-uri":[],"dest-uri":"amqp://"`, "src-uri must list"},
		{ends + `"dest-queue":"q"`, "Must specify 'src-exchange' or 'src-queue'"},
		{ends + `"src-queue":""`, "src-queue should not be empty"},
		{ends + `"src-qeue":"q"`, "Unrecognised terms: src-qeue"},
		{queue + `"src-exchange":"x"`, "Cannot specify 'src-exchange' and 'src-queue'"},
		{queue + `"dest-exchange":"x","dest-queue":"q"`, "Cannot specify 'dest-exchange' and 'dest-queue'"},
		{queue + `"ack-mode":"no-ack","delete-after":1`, "Cannot specify 'no-ack'"},
		{queue + `"ack-mode":1`, "ack-mode should be one of"},
		{queue + `"src-delete-after":-1`, "src-delete-after should be"},
		{queue + `"src-delete-after":{}`, "src-delete-after should be"},
		{queue + `"prefetch-count":65536`, "prefetch-count should be"},
		{queue + `"reconnect-delay":"5"`, "reconnect-delay should be"},
		{queue + `"dest-predeclared":"true"`, "true or false"},
		{queue + `"dest-queue-args":1`, "should be an object"},
		{queue + `"dest-publish-properties":{"headers":{}}`, "dest-publish-properties: Unrecognised terms: headers"},
		{queue + `"dest-publish-properties":{"priority":256}`, "priority should be"},
		{queue + `"dest-address":"a"`, "Unrecognised terms: dest-address"},
		{queue + `"dest-protocol":"amqp10","dest-address":"a"`, "needs a host with AMQP 1.0"},
		{ends10 + `"ack-mode":"on-confirm"`, `Key "dest-address" not found`},
		{ends10 + `"dest-address":"b","src-delete-after":"queue-length"`, "with AMQP 1.0"},
		{ends10 + `"dest-address":"b","dest-properties":{"subject":5}`, "subject"},
	} {
		if _, got := parseShovel("{"+c[0]+"}", false); !strings.Contains(got, c[1]) || (got == "") != (c[1] == "") {
			t.Errorf("%s:\ngot %q, want %q", c[0], got, c[1])
		}
	}
}

func TestTheDefaultExchangeHasBothItsNames(t *testing.T) {
	for _, name := range []string{"", "amq.default"} {
		s, problem := parseShovel(`{"src-uri":"amqp://","dest-uri":"amqp://","src-queue":"q","dest-exchange":"`+name+`"}`, false)
		if problem != "" || *s.to.exchange != "" || s.to.describe().Exchange != "amq.default" {
			t.Errorf("%q: got the exchange %q, shown as %+v, and the problem %q; want \"\", shown as amq.default", name, *s.to.exchange, s.to.describe(), problem)
		}
	}
}
