package beside

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// tools lists the requests that monitoring and scaling tools send, and the response fields that each
// tool reads. A field is written as a gjson path and a type: n for number, s for string, b for
// boolean, l for list, o for object. Fields that an idle RabbitMQ omits are not listed, because the
// tools treat those fields as 0 when they are missing.
var tools = []struct{ name, path, fields string }{
	{"KEDA, by length", "queues/%2f/orders", "name:s messages:n messages_ready:n messages_unacknowledged:n message_stats.publish_details.rate:n"},
	{"KEDA, by name", "queues?page=1&use_regex=true&pagination=false&name=%5Eord&page_size=100", "items.0.name:s items.0.messages:n items.0.messages_ready:n"},
	{"KEDA, in a vhost", "queues/%2f?page=1&use_regex=true&pagination=false&name=%5Eord&page_size=100", "items.0.name:s items.0.message_stats.publish_details.rate:n"},

	{"Datadog: overview", "overview", `cluster_name:s object_totals.connections:n object_totals.channels:n object_totals.queues:n object_totals.consumers:n
		queue_totals.messages:n queue_totals.messages_details.rate:n queue_totals.messages_ready:n queue_totals.messages_ready_details.rate:n
		queue_totals.messages_unacknowledged:n queue_totals.messages_unacknowledged_details.rate:n
		message_stats.publish:n message_stats.publish_details.rate:n message_stats.deliver_get:n message_stats.deliver_get_details.rate:n`},
	{"Datadog: nodes", "nodes", "0.name:s 0.fd_used:n 0.disk_free:n 0.mem_used:n 0.mem_limit:n 0.run_queue:n 0.sockets_used:n 0.partitions:l 0.running:b 0.mem_alarm:b 0.disk_free_alarm:b"},
	{"Datadog: queues", "queues", `0.name:s 0.vhost:s 0.node:s 0.consumers:n 0.consumer_utilisation:n 0.memory:n 0.messages:n 0.messages_details.rate:n 0.messages_ready:n
		0.messages_ready_details.rate:n 0.message_bytes:n 0.messages_unacknowledged:n 0.messages_unacknowledged_details.rate:n`},
	{"Datadog: exchanges", "exchanges", "0.name:s 0.vhost:s"},
	{"Datadog: vhosts", "vhosts", "0.name:s"},
	{"Datadog: a vhost", "aliveness-test/%2f", "status:s"},
	{"Datadog: connections", "vhosts/%2f/connections", ":l"},

	{"Telegraf: overview", "overview", "message_stats:o object_totals.exchanges:n queue_totals:o listeners.0.protocol:s"},
	{"Telegraf: nodes", "nodes", "0.disk_free_limit:n 0.fd_total:n 0.proc_total:n 0.sockets_total:n 0.uptime:n"},
	{"Telegraf: queues", "queues", `0.durable:b 0.auto_delete:b 0.message_bytes_ready:n 0.message_bytes_unacknowledged:n 0.message_bytes_ram:n 0.message_bytes_persistent:n`},
	{"Telegraf: exchanges", "exchanges", "0.type:s 0.internal:b 0.durable:b 0.auto_delete:b"},

	{"Zabbix: overview", "overview", "rabbitmq_version:s management_version:s object_totals.exchanges:n message_stats.publish:n"},
	{"Zabbix: nodes", "nodes", "0.name:s 0.disk_free:n 0.disk_free_limit:n 0.disk_free_alarm:b 0.fd_used:n 0.mem_limit:n 0.mem_alarm:b 0.sockets_used:n 0.uptime:n 0.running:b"},
	{"Zabbix: alarms", "health/checks/alarms", "status:s"},
	{"Zabbix: local alarms", "health/checks/local-alarms", "status:s"},
	{"Zabbix: certificates", "health/checks/certificate-expiration/1/months", "status:s"},
	{"Zabbix: vhosts", "health/checks/virtual-hosts", "status:s"},
	{"Zabbix: mirrors", "health/checks/node-is-mirror-sync-critical", "status:s"},
	{"Zabbix: quorum", "health/checks/node-is-quorum-critical", "status:s"},

	{"rabbitmqadmin 2: overview", "overview", "node:s product_name:s product_version:s cluster_name:s erlang_version:s erlang_full_version:s rates_mode:s churn_rates:o statistics_db_event_queue:n"},
	{"rabbitmqadmin 2: nodes", "nodes", "0.name:s 0.running:b 0.uptime:n 0.run_queue:n 0.processors:n 0.os_pid:s 0.fd_total:n 0.proc_total:n 0.sockets_total:n 0.mem_limit:n 0.mem_alarm:b 0.disk_free_limit:n 0.disk_free_alarm:b 0.rates_mode:s 0.enabled_plugins:l"},
	{"rabbitmqadmin 2: vhosts", "vhosts", "0.name:s 0.tags:l 0.description:s 0.metadata:o"},
	{"rabbitmqadmin 2: users", "users", "0.name:s 0.tags:l 0.password_hash:s"},
	{"rabbitmqadmin 2: definitions", "definitions", "rabbitmq_version:s users:l vhosts:l permissions:l parameters:l policies:l queues:l exchanges:l bindings:l"},
	{"rabbitmqadmin 2: feature flags", "feature-flags", ":l"},
}

func TestResponsesHaveTheFieldsThatToolsRead(t *testing.T) {
	a := start(t)
	a.expect("PUT", "queues/%2f/orders", `{"durable":true}`, 201, "")
	a.publish("orders", "one", "two")
	a.become("GET", "queues/%2f/orders", "", 200, `"messages":2`)
	a.has("orders", "one", "two")
	a.become("GET", "overview", "", 200, `"deliver_get":`)
	for _, tool := range tools {
		if onRabbitMQ4() && tool.name == "Zabbix: mirrors" {
			continue // It has no mirrored classic queues, and no health check for them.
		}
		wait.Until(t, "the fields of "+tool.name, func() error { return a.checkFields(tool.path, tool.fields) })
	}
}

// checkFields returns an error for the first field that the response lacks.
func (a asked) checkFields(path, fields string) error {
	a.Helper()
	_, answer := a.ask("GET", path, "")
	if !gjson.Valid(answer) {
		return errors.New("the response is not JSON: " + answer)
	}
	for field := range strings.FieldsSeq(fields) {
		path, kind, _ := strings.Cut(field, ":")
		found := gjson.Parse(answer)
		if path != "" {
			found = found.Get(path)
		}
		if !isKind(found, kind) {
			return fmt.Errorf("the field %s is %q, want a value of type %s", path, found.Raw, kind)
		}
	}
	return nil
}

func isKind(v gjson.Result, kind string) bool {
	switch kind {
	case "n":
		return v.Type == gjson.Number
	case "s":
		return v.Type == gjson.String
	case "b":
		return v.Type == gjson.True || v.Type == gjson.False
	case "l":
		return v.IsArray()
	}
	return v.IsObject()
}
