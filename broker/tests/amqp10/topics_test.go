package amqp10

import (
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestTopicPermissionsCoverEveryWayToAKey(t *testing.T) {
	b, _, _ := start(t)
	bt.AddUser(t, b, ".*", ".*", ".*")
	bt.Request(t, b, bt.Guest, "PUT", "topic-permissions/%2f/u", `{"exchange":"amq.topic","write":"^mine$","read":"^mine$"}`, 201)
	send := func(c client, target string, m *azure.Message) error {
		s, err := c.NewSender(c.context(), target, nil)
		if err != nil {
			return err
		}
		m.Data = [][]byte{[]byte("m")}
		return s.Send(c.context(), m, nil)
	}
	for way, try := range map[string]func(c client, key string) error{
		"a target": func(c client, key string) error { return send(c, "/exchanges/amq.topic/"+key, &azure.Message{}) },
		"the field to": func(c client, key string) error {
			return send(c, "", &azure.Message{Properties: &azure.MessageProperties{To: new("/exchanges/amq.topic/" + key)}})
		},
		"a subject": func(c client, key string) error {
			return send(c, "/exchange/amq.topic", &azure.Message{Properties: &azure.MessageProperties{Subject: &key}})
		},
		"x-cc": func(c client, key string) error {
			return send(c, "/exchanges/amq.topic/mine", &azure.Message{Annotations: azure.Annotations{"x-cc": []any{key}}})
		},
		"a source": func(c client, key string) error {
			_, err := c.NewReceiver(c.context(), "/exchange/amq.topic/"+key, nil)
			return err
		},
	} {
		c := connect(t, b, azure.ConnOptions{SASLType: azure.SASLTypePlain("u", "u")})
		bt.Must(t, try(c, "mine"))
		if err := try(c, "other"); err == nil || !strings.Contains(err.Error(), "access to topic 'other'") {
			t.Errorf("%s escapes the topic permission: got %v, want a refusal", way, err)
		}
	}
}
