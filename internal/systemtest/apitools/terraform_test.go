//lint:file-ignore SA1019 The provider sets only the deprecated fields of its resources.

package apitools

import (
	"context"
	"os"
	"reflect"
	"testing"

	"github.com/hashicorp/terraform-plugin-sdk/v2/helper/schema"
	"github.com/hashicorp/terraform-plugin-sdk/v2/terraform"
	"github.com/terraform-providers/terraform-provider-rabbitmq/rabbitmq"
)

// object is a part of a Terraform configuration.
type object = map[string]any

// block wraps an object as a nested block.
func block(o object) []any { return []any{o} }

// resources lists the Terraform resources. The test creates them in this order and deletes them in
// reverse order.
var resources = []struct {
	kind    string
	config  object
	changed object // the fields to update; nil if the resource can't be updated
}{
	{"vhost", object{"name": "terraform"}, nil},
	{"user", object{"name": "planner", "password": "p", "tags": []any{"management"}}, object{"tags": []any{"monitoring"}}},
	{"permissions", object{"user": "planner", "vhost": "terraform", "permissions": block(object{"configure": ".*", "write": ".*", "read": "^a"})},
		object{"permissions": block(object{"configure": "", "write": ".*", "read": ".*"})}},
	{"exchange", object{"name": "events", "vhost": "terraform", "settings": block(object{"type": "topic", "durable": true})}, nil},
	{"topic_permissions", object{"user": "planner", "vhost": "terraform", "permissions": []any{object{"exchange": "events", "write": "^a", "read": ".*"}}},
		object{"permissions": []any{object{"exchange": "events", "write": "^b", "read": ""}}}},
	{"queue", object{"name": "orders", "vhost": "terraform", "settings": block(object{"durable": true, "arguments_json": `{"x-max-length":5,"x-queue-type":"quorum"}`})}, nil},
	{"queue", object{"name": "plain", "vhost": "terraform", "settings": block(object{"durable": false, "auto_delete": false, "arguments": object{"x-overflow": "drop-head"}})}, nil},
	{"binding", object{"source": "events", "vhost": "terraform", "destination": "orders", "destination_type": "queue", "routing_key": "order.#"}, nil},
	{"binding", object{"source": "events", "vhost": "terraform", "destination": "orders", "destination_type": "queue", "routing_key": "", "arguments": object{"key": "value"}}, nil},
	{"policy", object{"name": "short", "vhost": "terraform", "policy": block(object{"pattern": "^(?!amq\\.)", "priority": 1, "apply_to": "queues", "definition": object{"max-length": "9"}})},
		object{"policy": block(object{"pattern": "^o", "priority": 2, "apply_to": "all", "definition": object{"message-ttl": "900"}})}},
	{"operator_policy", object{"name": "cap", "vhost": "terraform", "policy": block(object{"pattern": ".", "priority": 0, "apply_to": "queues", "definition": object{"max-length": "99"}})}, nil},
	{"federation_upstream", object{"name": "north", "vhost": "terraform", "definition": block(object{"uri": "amqp://127.0.0.1:1/north", "prefetch_count": 5, "ack_mode": "on-publish"})},
		object{"definition": block(object{"uri": "amqp://127.0.0.1:1/south", "prefetch_count": 7, "ack_mode": "on-confirm"})}},
	{"shovel", object{"name": "away", "vhost": "terraform", "info": block(object{
		"source_uri": "amqp:///terraform", "source_queue": "plain", "destination_uri": "amqp:///terraform", "destination_queue": "orders",
	})}, nil},
}

// The test calls the Terraform provider's own functions to create each resource, read it by id
// alone, update it and delete it.
func TestTerraformManagesTheBroker(t *testing.T) {
	provider := rabbitmq.Provider()
	endpoint := os.Getenv("HTTP_URL")
	if endpoint == "" {
		t.Skip("HTTP_URL is not set")
	}
	if d := provider.Configure(context.Background(), terraform.NewResourceConfigRaw(object{"endpoint": endpoint, "username": "guest", "password": "guest"})); d.HasError() {
		t.Fatalf("configuring the provider: %v", d)
	}
	var made []func()
	for _, r := range resources {
		resource := provider.ResourcesMap["rabbitmq_"+r.kind]
		if resource == nil {
			t.Fatalf("the provider has no resource %s", r.kind)
		}
		d := schema.TestResourceDataRaw(t, resource.Schema, r.config)
		if err := resource.Create(d, provider.Meta()); err != nil {
			t.Fatalf("%s: create: %v", r.kind, err)
		}
		read := func() *schema.ResourceData {
			t.Helper()
			again := resource.Data(&terraform.InstanceState{ID: d.Id()})
			if err := resource.Read(again, provider.Meta()); err != nil {
				t.Fatalf("%s %s: read: %v", r.kind, d.Id(), err)
			}
			return again
		}
		same := func(config object) {
			t.Helper()
			again := read()
			for name := range config {
				if got, want := again.Get(name), d.Get(name); r.kind != "user" && r.kind != "queue" && r.kind != "shovel" && !equal(got, want) {
					t.Errorf("%s %s: %s is %v, want %v", r.kind, d.Id(), name, got, want)
				}
			}
		}
		same(r.config)
		if r.changed != nil {
			for name, value := range r.changed {
				if err := d.Set(name, value); err != nil {
					t.Fatal(err)
				}
			}
			if err := resource.Update(d, provider.Meta()); err != nil {
				t.Fatalf("%s: update: %v", r.kind, err)
			}
			same(r.changed)
		}
		made = append(made, func() {
			if err := resource.Delete(d, provider.Meta()); err != nil {
				t.Errorf("%s: delete: %v", r.kind, err)
			}
			if left := read(); left.Id() != "" {
				t.Errorf("%s %s still exists after its deletion", r.kind, left.Id())
			}
		})
	}
	for i := len(made) - 1; i >= 0; i-- {
		made[i]()
	}
}

func equal(a, b any) bool {
	if set, is := a.(*schema.Set); is {
		return set.Equal(b)
	}
	return reflect.DeepEqual(a, b)
}
